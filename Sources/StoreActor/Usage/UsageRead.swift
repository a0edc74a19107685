import ApusBase
import ApusScheduling
import ApusUsage
import EtcdAPI

/// Answers a ``UsageRequest`` in time slices, with only those keys that its caller may read.
final class UsageRead: LongRead {
  private let request: UsageRequest
  private let readable: KeyIntervals
  private var space: SpaceScan?
  private var load: LoadScan?
  /// The report of the levels above the one that `space` is counting.
  private var outer: UsageReport?
  private var descents = 0

  init(_ request: UsageRequest, for read: StoreRead, in store: StoreState) throws(EtcdError) {
    self.request = request
    readable = try store.machine.auth.readableKeys(of: read.caller, under: request.prefix)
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
      var ownName: String?
      if let caller = read.caller, !store.machine.auth.isAdmin(caller) {
        ownName = "user:\(caller.name)"
      }
      load = LoadScan(
        request, periods: store.settings.load.periods, readable: readable, ownName: ownName)
    case .quotas: break
    }
    super.init(id: read.id)
  }

  override func step(in store: StoreState) throws -> LongRead? {
    guard var report = advance(in: store) else { return self }
    report.view = request.view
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
      report.rows = store.settings.quotas.rows(now: store.clock()).filter {
        $0.name.starts(with: request.prefix) && readable.covers(KeyRange(prefix: $0.name))
      }
      return report
    }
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
