public import ApusBase
public import RaftActor

/// What a store records about the WAL that it belongs to.
///
/// Each start marks the WAL with a random run ID, and the first commit of the run stores that ID.
/// A WAL without the mark was not written together with the store, even if IDs, index and term match:
/// a restore repeats the IDs, and a rollback repeats index and term.
public struct WALTie: Equatable, Sendable {
  public var owner: WALMetadata
  public var run: RunID
  /// The fingerprint of the data with which this member founded its cluster. It is nil for a member
  /// that joined later, or whose directory is older than ties.
  public var origin: UInt64?

  public init(owner: WALMetadata, run: RunID, origin: UInt64? = nil) {
    self.owner = owner
    self.run = run
    self.origin = origin
  }

  /// Member ID, cluster ID, run and, if it is known, the origin: 8 bytes each, big-endian.
  public var encoded: Bytes {
    [owner.nodeID, owner.clusterID, run].flatMap(\.bigEndianBytes) + (origin?.bigEndianBytes ?? [])
  }

  init?(decoding bytes: Bytes) {
    let numbers = bytes.bigEndianWords
    guard numbers.count >= 3 else { return nil }
    self.init(
      owner: WALMetadata(nodeID: numbers[0], clusterID: numbers[1]), run: numbers[2],
      origin: numbers.dropFirst(3).first)
  }
}

extension WALTie {
  /// Marks `wal` with a new run, durably, and returns the tie that the store is to record.
  ///
  /// A full disk does not prevent a start: the previous run continues then.
  public static func renew(
    in wal: WriteAheadLog, previous: WALTie?, origin: UInt64?
  ) throws(WALError) -> WALTie? {
    let tie = WALTie(owner: wal.metadata, run: .random(in: 1...RunID.max), origin: origin)
    wal.append(run: tie.run)
    do throws(WALError) { try wal.flush(sync: true) } catch {
      guard error.isRefusalForSpace else { throw error }
      guard let previous else { return nil }
      wal.append(run: previous.run)
      return WALTie(owner: previous.owner, run: previous.run, origin: origin)
    }
    return tie
  }
}
