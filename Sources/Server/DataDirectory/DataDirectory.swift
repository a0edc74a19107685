public import ApusBase
public import ApusConfiguration
public import ApusStorage
public import RaftActor
import StoreActor

/// A member's data directory, examined: the one place that says what a directory is and what may be
/// done with it. Examining changes no data.
public struct DataDirectory: Sendable {
  public let layout: MemberDirectory
  /// Apus's store, unless there is none or it is obsolete.
  public let backend: Backend?
  let facts: DirectoryFacts
  let verdict: Verdict

  /// - Parameter openStore: opens the store in the given directory. It must accept missing values
  ///   (`BackendOptions.isCopy`), because a rollback overwrites those that the store shares with the WAL.
  public init(_ layout: MemberDirectory, openStore: (String) throws -> Backend) throws {
    self.layout = layout
    let condition = EtcdFiles(layout).condition
    // After etcd has run, the store is not even opened: its damage may have caused the rollback.
    if condition == .continued || condition == .replaced,
      let etcds = try Self.factsIfEtcdCanStart(layout, condition)
    {
      (facts, verdict, backend) = (etcds, .etcd, nil)
      return
    }
    let backend = Backend.exists(directory: layout.store) ? try openStore(layout.store) : nil
    var facts = try DirectoryFacts(reading: layout, backend: backend, condition)
    if condition == .untouched, Verdict(facts) != .own, facts.wal?.runs.isEmpty == true {
      // The files from before the takeover were copied back, including the same database.
      facts = try Self.factsIfEtcdCanStart(layout, .replaced) ?? facts
    }
    self.facts = facts
    verdict = Verdict(facts)
    self.backend = verdict == .etcd ? nil : backend
  }

  private static func factsIfEtcdCanStart(
    _ layout: MemberDirectory, _ condition: EtcdFiles.Condition
  ) throws -> DirectoryFacts? {
    let facts = try DirectoryFacts(reading: layout, backend: nil, condition)
    return Verdict(facts) == .etcd && facts.wal?.isSpliced == false ? facts : nil
  }

  /// Whether no member has run in the directory.
  public var isEmpty: Bool { verdict == .empty }

  /// Whether the current data is in etcd's store.
  public var isEtcds: Bool { verdict == .etcd }

  /// Why a member cannot continue normally from the directory, and what to do. Nil if it can.
  public var problem: String? { verdict.problem(facts, layout) }

  /// Whether a start converts the directory, so that the program that wrote it cannot use it again.
  public var needsConversion: Bool { isEtcds || backend?.format ?? .current != .current }

  /// Nil if there is no WAL.
  public var wal: (owner: MemberID, hardState: HardState, lastIndex: LogIndex)? {
    facts.wal.map { ($0.owner.nodeID, $0.hardState, $0.lastIndex) }
  }

  public var tie: WALTie? { facts.store?.index == 0 || isEtcds ? nil : facts.store?.tie }
}
