import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

/// The differences between the past and the present. Only they are held in memory.
///
/// A put that needs space under two nested quotas can stop the run.
struct UndoPlan {
  /// The revision to go back to.
  let revision: Int64
  /// The cluster's revision when the command began. Later changes are never overwritten.
  let startRevision: Int64
  /// Whether a key whose lease has expired is restored without a lease, rather than skipped.
  let dropsExpiredLeases: Bool
  var changes: [KeyChange] = []

  /// In key order, and without those that a shorter one covers, so that no key is planned twice.
  static func disjoint(_ prefixes: [Data]) -> [Data] {
    prefixes.sorted { $0.lexicographicallyPrecedes($1) }.reduce(into: []) { kept, prefix in
      if kept.last.map(prefix.starts) != true { kept.append(prefix) }
    }
  }

  mutating func compare(past: any KeySource, present: any KeySource) async throws(CommandFailure) {
    var (past, present) = (KeyStream(past), KeyStream(present))
    var (old, new) = (try await past.next(), try await present.next())
    while let key = [old?.key, new?.key].compactMap(\.self).min(by: Self.precedes) {
      let (hasOld, hasNew) = (old?.key == key, new?.key == key)
      if var change = KeyChange(past: hasOld ? old : nil, present: hasNew ? new : nil) {
        if change.seenRevision > startRevision { change.state = .changedMeanwhile }
        changes.append(change)
      }
      if hasOld { old = try await past.next() }
      if hasNew { new = try await present.next() }
    }
  }

  private static func precedes(_ left: Data, _ right: Data) -> Bool {
    left != right && left.lexicographicallyPrecedes(right)
  }

  var leases: Set<Int64> { Set(changes.lazy.map(\.lease).filter { $0 != 0 }) }

  mutating func note(expiredLeases expired: Set<Int64>) {
    if dropsExpiredLeases { changes.removeAll { $0.lacksOnlyLease && expired.contains($0.lease) } }
    for index in indices(in: .planned) where expired.contains(changes[index].lease) {
      noteExpiredLease(at: index)
    }
  }

  mutating func noteExpiredLease(at index: Int) {
    if dropsExpiredLeases { changes[index].lease = 0 } else { changes[index].state = .leaseExpired }
  }

  /// The planned changes, in the order of writing.
  struct Schedule {
    var puts: [Int] = []
    var deletions: [Int] = []
    var tightenedQuotas: [Int] = []
  }

  /// Enters the planned changes in the forecast, as if all deletions came first: the writer brings
  /// them forward as far as a quota requires.
  func schedule(under quotas: inout QuotaForecast) -> Schedule {
    let phases = changes.map {
      quotas.phase(of: $0.key, value: $0.newValue, replacing: $0.replaced)
    }
    let order = indices(in: .planned).sorted { (phases[$0], $0) < (phases[$1], $1) }
    for index in order where !quotas.isEmpty {
      let change = changes[index]
      if phases[index] == .loosensQuota { quotas.redefine(change.key, value: change.newValue) }
      let record = change.newValue.map {
        QuotaForecast.Record(
          key: change.key, value: $0, lease: change.lease,
          revision: startRevision + Int64(order.count / UndoWriter.keysMax + 1))
      }
      quotas.write(change.key, record, replacing: change.replaced)
    }
    return order.reduce(into: Schedule()) { schedule, index in
      switch (phases[index], changes[index].action) {
      case (.tightensQuota, _): schedule.tightenedQuotas.append(index)
      case (.frees, .delete): schedule.deletions.append(index)
      default: schedule.puts.append(index)
      }
    }
  }

  func indices(in state: KeyChange.State) -> [Int] {
    changes.indices.filter { changes[$0].state == state }
  }
}

extension EtcdClient {
  /// Those of the leases that no longer exist.
  func expired(among leases: Set<Int64>) async throws(CommandFailure) -> Set<Int64> {
    typealias Answer = Result<Int64?, EtcdClientError>
    let requestsMax = 32
    let outcome = await withTaskGroup(of: Answer.self) {
      group -> Result<Set<Int64>, EtcdClientError> in
      var (rest, expired) = (Array(leases), Set<Int64>())
      for _ in 0..<requestsMax {
        if let lease = rest.popLast() { group.addTask { await self.ifExpired(lease) } }
      }
      for await answer in group {
        switch answer {
        case .failure(let error): return .failure(error)
        case .success(let lease?): expired.insert(lease)
        case .success(nil): break
        }
        if let lease = rest.popLast() { group.addTask { await self.ifExpired(lease) } }
      }
      return .success(expired)
    }
    return try outcome.mapError { CommandFailure($0) }.get()
  }

  private func ifExpired(_ lease: Int64) async -> Result<Int64?, EtcdClientError> {
    var request = Etcdserverpb_LeaseTimeToLiveRequest()
    request.id = lease
    do { return .success(try await leaseTimeToLive(request).ttl < 0 ? lease : nil) } catch {
      return error.reason == .leaseNotFound ? .success(lease) : .failure(error)
    }
  }
}
