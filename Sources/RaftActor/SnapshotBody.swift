public import ApusBase

/// The file that goes with a snapshot message, made while it is read. To hold it keeps the store from using room again.
public protocol SnapshotBody: Sendable {
  /// The next piece, which may be empty; nil at the end, after which the same bytes begin again.
  /// Blocks for the disk.
  func next() throws -> Bytes?
}
