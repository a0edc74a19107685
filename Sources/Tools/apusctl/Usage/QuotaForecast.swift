import ApusBase
import ApusCommandKit
import ApusUsage
import EtcdAPI
import EtcdClient
import FoundationEssentials

/// Applies a member's rules to planned writes, so that a command can refuse before its first write.
struct QuotaForecast {
  /// The sizes of a stored key-value pair.
  struct Record: Equatable {
    let valueBytes: Int
    let bytes: Int

    init(_ entry: Mvccpb_KeyValue) {
      valueBytes = entry.value.count
      let fields = [
        Int64(entry.key.count), Int64(valueBytes), entry.createRevision, entry.modRevision,
        entry.version, entry.lease,
      ]
      bytes = fields.reduce(entry.key.count + valueBytes) {
        $0 + ($1 == 0 ? 0 : 1 + ProtobufWriter.varintCount(UInt64(bitPattern: $1)))
      }
    }

    /// The record that a put creates at about this revision.
    init(key: Data, value: Data, lease: Int64 = 0, revision: Int64) {
      var entry = Mvccpb_KeyValue()
      (entry.key, entry.value, entry.lease) = (key, value, lease)
      (entry.createRevision, entry.modRevision, entry.version) = (revision, revision, 1)
      self.init(entry)
    }
  }

  /// Writes that are made in this order fit the quotas at every step, if their result does.
  enum Phase: Comparable, Hashable {
    case loosensQuota, frees, adds, grows, tightensQuota
  }

  private struct Quota {
    let prefix: Bytes
    var balance: QuotaBalance
    /// The use of other users' keys is unknown, and missing from the balance.
    let isShared: Bool
    var written = 0
    var exceeded: QuotaResource?

    var limitsSpace: Bool { written > 0 && (balance.limits.bytes ?? balance.limits.keys) != nil }
    var isUncertain: Bool { isShared && limitsSpace }
  }

  private var quotas: [Quota]

  /// Knows the quotas that overlap `prefixes`, if the user may read any of their keys.
  init(_ client: EtcdClient, prefixes: [Data]) async throws(CommandFailure) {
    quotas = []
    guard let report = try await Self.report(UsageRequest(.quotas), client) else { return }
    for row in report.rows + report.sharedQuotas {
      guard let limits = row.limits,
        prefixes.contains(where: { $0.starts(with: row.name) || row.name.starts(with: $0) })
      else { continue }
      let isShared = report.sharedQuotas.contains(row)
      var use = row.figures
      if isShared {
        use =
          try await Self.report(UsageRequest(.space, prefix: row.name, limit: 1), client)?.total
          ?? use
      }
      let balance = QuotaBalance(limits: limits, keys: use.keys, bytes: use.liveBytes, now: .zero)
      quotas.append(Quota(prefix: row.name, balance: balance, isShared: isShared))
    }
  }

  /// Nil if all reachable endpoints are etcd, or if the user may read nothing.
  private static func report(_ request: UsageRequest, _ client: EtcdClient)
    async throws(CommandFailure) -> UsageReport?
  {
    // A mirror has no timeout, and waits for its destination to come up.
    let timeout = client.configuration.requestTimeout ?? .seconds(86_400)
    for endpoint in [nil] + client.endpoints.map(Optional.some) {
      do throws(EtcdClientError) {
        let response = try await client.rawCall(
          .usage, UsageMessage.encode(request.json), endpoint: endpoint,
          timeout: endpoint == nil ? timeout : min(timeout, .seconds(1)))
        return UsageMessage.decode(response).flatMap(UsageReport.init(json:))
      } catch {
        if error.code == .permissionDenied { return nil }
        guard error.code == .unimplemented || endpoint != nil else { throw CommandFailure(error) }
      }
    }
    return nil
  }

  var isEmpty: Bool { quotas.isEmpty }
  /// Whether the writes so far count against a limit on keys or bytes.
  var limitsSpace: Bool { quotas.contains(where: \.limitsSpace) }
  var lowestRate: Int? { quotas.compactMap(\.balance.limits.writeRate).filter { $0 > 0 }.min() }

  /// The quota that a refusal names; nil if the forecast did not know it.
  func quota(behind refusal: EtcdClientError) -> (prefix: Bytes, isShared: Bool)? {
    quotas.first {
      refusal.message.hasPrefix("\(QuotaMessage.refused) \(GoText.quote($0.prefix)):")
    }
    .map { ($0.prefix, $0.isShared) }
  }

  /// The parts of `outer` that have a quota.
  func prefixes(within outer: Data) -> [Data] {
    UndoPlan.disjoint(quotas.map { $0.prefix.count > outer.count ? Data($0.prefix) : outer })
  }

  /// - Parameter value: nil for a deletion.
  func phase(of key: Data, value: Data?, replacing old: Record?) -> Phase {
    guard key.starts(with: QuotaLimits.keyPrefix) else {
      guard let old else { return .adds }
      return value?.count ?? 0 <= old.valueBytes ? .frees : .grows
    }
    let now = position(definedBy: key).map { quotas[$0].balance.limits } ?? QuotaLimits()
    let new = Self.limits(in: value)
    return QuotaResource.allCases.allSatisfy { new[$0] ?? .max >= now[$0] ?? .max }
      ? .loosensQuota : .tightensQuota
  }

  /// Takes a write of the phase ``Phase/loosensQuota``.
  mutating func redefine(_ key: Data, value: Data?) {
    if let position = position(definedBy: key) {
      quotas[position].balance.limits = Self.limits(in: value)
    }
  }

  /// - Parameter new: nil for a deletion.
  mutating func write(_ key: Data, _ new: Record?, replacing old: Record?) {
    guard !quotas.isEmpty, !key.starts(with: QuotaLimits.keyPrefix) else { return }
    let charge = new.map {
      QuotaCharge(keyBytes: key.count, valueBytes: $0.valueBytes, replacing: old?.valueBytes)
    }
    var change = QuotaCharge()
    change.keys = (new == nil ? 0 : 1) - (old == nil ? 0 : 1)
    change.bytes = (new?.bytes ?? 0) - (old?.bytes ?? 0)
    for index in quotas.indices where key.starts(with: quotas[index].prefix) {
      if let charge,
        case .refuse(let resource) = quotas[index].balance.decide(charge, inFlight: QuotaCharge())
      {
        quotas[index].exceeded = resource
      }
      quotas[index].balance.applied(change, now: .zero)
      quotas[index].written += new?.bytes ?? 0
    }
  }

  /// Throws if a write would be refused, and says so if the writes will have to wait.
  func check(on console: Console) throws(CommandFailure) {
    for quota in quotas {
      let (name, balance) = (GoText.quote(quota.prefix), quota.balance)
      if let resource = quota.exceeded {
        let need = [.keys: balance.keys, .bytes: balance.bytes + QuotaCharge.recordOverhead][
          resource]
        throw CommandFailure(
          CommandFailure.Code.error,
          "the result would exceed the quota of prefix \(name): the limit is "
            + "\(balance.limits[resource] ?? 0) \(resource.unit)"
            + (need.map { ", and \($0) are needed" } ?? "")
            + ". Nothing was written. Raise the limit with apusctl quota set")
      }
      if quota.isUncertain {
        console.printError(
          "Warning: the quota of prefix \(name) also covers keys that you may not read. If they leave "
            + "too little room, the command stops halfway. Run it as root for a complete check.")
      }
      guard let rate = balance.limits.writeRate, rate > 0 else { continue }
      let seconds = quota.written / rate - RateAllowance.burstSeconds
      guard seconds > 0 else { continue }
      console.printError(
        "The write rate of prefix \(name) spreads these writes over about "
          + "\(NumberText.time(seconds: Double(seconds))).")
    }
  }

  private func position(definedBy key: Data) -> Int? {
    quotas.firstIndex { key.elementsEqual(QuotaLimits.keyPrefix + $0.prefix) }
  }

  private static func limits(in value: Data?) -> QuotaLimits {
    value.flatMap { QuotaLimits(value: ArraySlice($0)) } ?? QuotaLimits()
  }
}
