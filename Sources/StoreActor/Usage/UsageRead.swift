import ApusBase
import ApusScheduling
import ApusStorage
import ApusUsage
import EtcdAPI

/// Answers a ``UsageRequest`` in time slices, with only those keys that its caller may read.
final class UsageRead: LongRead {
  private let request: UsageRequest
  private let readable: KeyIntervals
  /// Nil for root, and for the member itself.
  private let user: AuthName?
  private var space: SpaceScan?
  private var load: LoadScan?
  /// The report of the levels above the one that `space` is counting.
  private var outer: UsageReport?
  private var descents = 0

  init(_ request: UsageRequest, for read: StoreRead, in store: StoreState) throws(EtcdError) {
    self.request = request
    readable = try store.machine.auth.readableKeys(of: read.caller, under: request.prefix)
    user = read.caller.flatMap { store.machine.auth.isAdmin($0) ? nil : $0.name }
    switch request.view {
    case .space, .largest:
      space = SpaceScan(prefix: request.prefix, limit: request.limit, readable: readable)
    case .load, .clients, .writes:
      guard request.prefix.count <= ShortKey.bytesMax else {
        throw EtcdError(
          .invalidArgument,
          "apus: load is recorded for the first \(ShortKey.bytesMax) bytes of a key: shorten the prefix"
        )
      }
      let ownName = user.map { "user:\($0)" }
      load = LoadScan(
        request, periods: store.settings.load.periods, readable: readable, ownName: ownName)
    case .quotas: break
    }
    super.init(id: read.id)
  }

  override func step(in store: StoreState) throws -> LongRead? {
    guard var report = advance(in: store) else { return self }
    report.view = request.view
    if space != nil, request.prefix.isEmpty { addRest(of: store, to: &report) }
    store.answer(id, UsageMessage.encode(report.json))
    return nil
  }

  private func advance(in store: StoreState) -> UsageReport? {
    switch request.view {
    case .space, .largest:
      let level = space?.advance(in: store.machine.kv, visits: Limits.measuringVisits / 2)
      return request.view == .largest ? level.flatMap(descend) : level
    case .load, .clients, .writes: return load?.advance(visits: Limits.sliceVisits)
    case .quotas:
      var report = UsageReport(.quotas)
      let rows = store.settings.quotas.rows(
        leases: store.machine.lessor.owners, store.machine.auth, now: store.clock())
      for var row in rows where row.name.starts(with: request.prefix) {
        let range = KeyRange(prefix: row.name)
        if readable.covers(range) {
          report.rows.append(row)
        } else if readable.overlaps(range) {
          row.figures = UsageFigures()
          report.sharedQuotas.append(row)
        }
      }
      return report
    }
  }

  /// Accounts for what the store holds besides keys. Users see only their own leases.
  private func addRest(of store: StoreState, to report: inout UsageReport) {
    let owners = store.machine.lessor.owners
    if let user {
      let count = owners.count(of: user.bytes)
      if count > 0 { report.leases = [UsageReport.Leases(user: user.bytes, count: count)] }
      return
    }
    report.leases = owners.rows(limit: request.limit)
    let sizes = store.buffers.sizes
    let counted = report.leases.reduce(report.total.weight) { $0 + $1.bytes }
    let inUse = max(counted, Int(sizes.inUse))
    report.remainder = UsageReport.Remainder(
      overheadBytes: inUse - counted, freeBytes: max(0, Int(sizes.file) - inUse))
  }

  /// The total and the largest value stay those of the first level.
  private func descend(from level: UsageReport) -> UsageReport? {
    var report = outer ?? level
    if !level.isScattered { report.rows = level.rows }
    guard let prefix = level.dominantPrefix, descents < UsageReport.descentsMax else {
      return report
    }
    (outer, descents) = (report, descents + 1)
    space = SpaceScan(prefix: prefix, limit: request.limit, readable: readable)
    return nil
  }
}

extension AuthState {
  /// - Parameter caller: nil for the member itself.
  /// - Throws: what a range would, if the caller may read no key under the prefix.
  func readableKeys(of caller: AuthCaller?, under prefix: Bytes) throws(EtcdError) -> KeyIntervals {
    let all = KeyIntervals([.from([])])
    guard let caller else { return all }
    let keys = isAdmin(caller) ? all : users[caller.name]?.rights.read ?? KeyIntervals()
    let range = KeyRange(prefix: prefix)
    try check(caller, .read, .single(keys.parts(of: range).first?.start ?? range.start))
    return keys
  }
}
