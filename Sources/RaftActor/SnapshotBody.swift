public import ApusBase

/// The file that accompanies a snapshot message, generated as it is read. While it exists, the
/// store cannot reuse freed space.
public protocol SnapshotBody: Sendable {
  /// The next piece, which may be empty; nil at the end, after which the same bytes begin again.
  /// Blocks for the disk.
  func next() throws -> Bytes?
}
