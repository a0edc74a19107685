import ApusBase
import ApusStorage
import RaftActor

@testable import ApusDataDirectory

/// A data directory that knows the truth about its files, and on which steps act as on a disk.
struct DirectoryModel {
  /// The data in one file.
  struct Content: Equatable {
    var isForeign = false
    var index: LogIndex
  }

  static let owner = WALMetadata(nodeID: 1, clusterID: 9)

  var files = Survey()
  var isStoreForeign = false
  var isDatabaseForeign = false
  /// What the steps have deleted or overwritten.
  private(set) var destroyed: [Content] = []

  /// What lies in each directory that a repair or a rejoin has set aside.
  private(set) var kept: [String: [Content]] = [:]
  /// The database that a repair takes along with the store.
  private var databaseSetAside: Content?

  var store: Content? { files.store.map { Content(isForeign: isStoreForeign, index: $0.index) } }
  var database: Content? {
    files.database.map { Content(isForeign: isDatabaseForeign, index: $0.index) }
  }

  var survey: Survey {
    var survey = files
    survey.etcdWAL = survey.wal
    if !survey.isMaintained { survey.database?.origin = .unknown }
    if survey.store == nil { survey.wal?.isSpliced = false }
    guard let store, let database, store.index > 0 else { return survey }
    survey.database?.comparison =
      store.isForeign != database.isForeign
      ? .contradicts : database.index >= store.index ? .contains : .agrees
    return survey
  }

  /// What a member has once it has replayed the WAL over the store.
  var served: Content {
    Content(isForeign: isStoreForeign, index: max(store?.index ?? 0, files.wal?.lastIndex ?? 0))
  }

  mutating func apply(_ step: DirectoryPlan.Step) {
    // Opening the WAL has written its synced mark anew.
    files.wal?.shortfall = nil
    switch step {
    case .setStoreAside: (files.store, files.isMaintained, files.hasDiverged) = (nil, false, false)
    case .setDamagedStoreAside(let copy):
      keep([store, databaseSetAside], as: "damaged", copy)
      isStoreForeign = false
      files.store = survey.database?.isExport == false ? nil : Survey.Store()
    case .importDatabase:
      // Nobody knows what a damaged store holds.
      if files.store?.damage != nil { destroyed.append(Content(index: .max)) }
      if let store { destroyed.append(store) }
      files.store = Self.store(max(database?.index ?? 0, files.wal?.base.index ?? 0), run: nil)
      isStoreForeign = isDatabaseForeign
    case .recordDatabase:
      // The next export replaces it.
      if let database { destroyed.append(database) }
      files.isMaintained = true
      files.database?.origin = .export
    case .removeDatabase(let proof), .publishDraft(let proof):
      if let database, proof != nil { destroyed.append(database) }
      if proof == nil { databaseSetAside = database }
      files.database = nil
    case .stopMaintainingDatabase: files.isMaintained = false
    case .installReceived(let index, _): files.store = Self.store(index, run: nil)
    case .dropReceived: files.wal?.hasReceivedSnapshot = false
    case .continueFromStore:
      let end = SnapshotMetadata(index: store?.index ?? 0, term: files.store?.term ?? 0)
      files.wal?.base = end
      files.wal?.terms = []
    case .adoptDownload(let snapshot, let hardState):
      guard var wal = files.wal else { return }
      wal.terms = Array(wal.terms.dropFirst(Int(snapshot.index - wal.base.index)))
      (wal.base, wal.newestSnapshot) = (snapshot, snapshot.index)
      (wal.hardState, wal.hasReceivedSnapshot) = (hardState, true)
      files.wal = wal
    case .removeMember(let copy, let proof):
      let contents = [store, database, files.wal.map { Content(index: $0.lastIndex) }]
      files = Survey(described: files.described)
      if proof == nil {
        keep(contents, as: "replaced", copy)
      } else {
        destroyed += contents.compactMap { $0 }
      }
    case .dropKept(let name, _):
      destroyed += kept.removeValue(forKey: name) ?? []
      files.described[name] = nil
    // It only writes values, which the model does not have.
    case .restoreLostValues: break
    }
  }

  private mutating func keep(_ contents: [Content?], as name: String, _ copy: DataCopy?) {
    kept[name] = contents.compactMap { $0 }
    files.described[name] = copy
  }
}

// The WAL ends at entry 10, and the first three entries have founded the cluster.
extension DirectoryModel {
  static func store(_ index: LogIndex, run: RunID? = 77) -> Survey.Store {
    Survey.Store(
      index: index, term: term(index), tie: run.map { WALTie(owner: owner, run: $0) },
      members: [1, 2, 3])
  }

  static func wal(
    after base: LogIndex = 0, through last: LogIndex = 10,
    _ change: (inout Survey.WAL) -> Void = { _ in }
  ) -> Survey.WAL {
    var wal = Survey.WAL(
      owner: owner, hardState: HardState(term: term(last), vote: 0, commit: last),
      base: SnapshotMetadata(index: base, term: term(base)),
      terms: (base..<last).map { term($0 + 1) },
      newestSnapshot: base, runs: [77], firstMembers: [1, 2, 3])
    change(&wal)
    return wal
  }

  private static func term(_ index: LogIndex) -> Term { index == 0 ? 0 : index <= 3 ? 1 : 2 }

  /// The foreign history has the same terms, and other requests.
  static func entries(through last: LogIndex, isForeign: Bool = false) -> [Entry] {
    (0..<last).map {
      Entry(term: term($0 + 1), index: $0 + 1, data: $0 < 4 ? [] : [0, isForeign ? 2 : 1])
    }
  }

  static func lineage(of content: Content) -> Lineage {
    Lineage().following(entries(through: content.index, isForeign: content.isForeign))
  }

  var recovered: WALRecovered? {
    files.wal.map {
      WALRecovered(
        metadata: $0.owner, hardState: $0.hardState, snapshot: $0.base,
        entries: Self.entries(through: $0.lastIndex).suffix($0.terms.count))
    }
  }

  /// What `DataCopy(reading:)` finds.
  var dataCopy: DataCopy {
    let readable = store ?? (database == nil ? Content(index: 0) : nil)
    return DataCopy(
      store: files.store?.damage == nil ? readable.map(Self.lineage) : nil,
      storeOwner: files.store?.tie?.owner, members: [], wal: recovered,
      isWALWhole: files.wal != nil && files.wal?.shortfall == nil)
  }

  /// Every combination of absent, old, new, damaged and foreign files, and of the marks.
  static var all: [DirectoryModel] {
    typealias Change = (inout DirectoryModel) -> Void
    let lost = WALError.endsEarly(file: "wal", reason: "cut")
    var stores: [Change] = [
      { _ in }, { $0.files.store = .init() },
      { $0.files.store = .init(damage: .missing(file: "x")) },
      { ($0.files.store, $0.isStoreForeign) = (store(8, run: 5), true) },
    ]
    stores.append {
      $0.files.store = store(8)
      $0.files.store?.hasLostRecords = true
    }
    var databases: [Change] = [
      { _ in }, { $0.files.database = .init(hasKeys: false) },
      { $0.files.database = .init(index: 10, origin: .continued, refusal: "too new") },
    ]
    for origin in Survey.Database.Origin.allCases {
      databases.append { $0.files.database = .init(index: 8, origin: origin, damage: "damaged") }
    }
    for index: LogIndex in [3, 5, 8, 10, 12] {
      for run: RunID? in [77, nil] { stores.append { $0.files.store = store(index, run: run) } }
      for origin in Survey.Database.Origin.allCases {
        let file = Survey.Database(
          index: index, origin: origin, hasFoundingSnapshot: index == 3,
          isVerified: origin == .export)
        databases.append { $0.files.database = file }
        guard !file.isExport else { continue }
        databases.append { ($0.files.database, $0.isDatabaseForeign) = (file, true) }
      }
    }
    let logs: [Survey.WAL?] = [
      nil, wal(), wal(after: 7), wal(after: 9) { $0.hasReceivedSnapshot = true },
      wal { $0.shortfall = lost }, wal { $0.runs = [] }, wal { $0.isSpliced = true },
      wal { $0.owner.nodeID = 2 },
      wal(after: 3, through: 3) { ($0.runs, $0.isRestored) = ([], true) },
    ]
    let wals: [Change] = logs.map { log in { $0.files.wal = log } } + [{ $0.files.walError = lost }]
    let marks: [Change] = [
      { _ in }, { $0.files.isMaintained = true },
      { ($0.files.isMaintained, $0.files.hasDiverged) = (true, true) },
      { ($0.files.isMaintained, $0.files.freeBytes) = (true, 0) },
    ]
    return [stores, databases, wals, marks].reduce([DirectoryModel()]) { models, changes in
      models.flatMap { model in
        changes.map { change in
          var changed = model
          change(&changed)
          return changed
        }
      }
    }
  }
}
