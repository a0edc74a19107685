// quota set, list, remove

import ApusBase
import ApusCommandKit
import ApusUsage
import EtcdAPI
import EtcdClient
import FoundationEssentials
import SwiftProtobuf

enum QuotaCommand {
  static let spec = CommandSpec(
    "quota", "", "Limits the size, write rate and leases of prefixes", group: .cluster,
    subcommands: [
      CommandSpec(
        "set", "[options] <prefix>", "Sets or changes the quota of a prefix",
        details: """
          Sets or changes the quota of a prefix. Limits that are not given stay as they are, and
          the value "none" removes one. A size is a number of bytes, or has a unit: 400MB, 1GiB.
          """,
        flags: [
          FlagSpec("bytes", .string, "", "Maximum size of the current keys and values"),
          FlagSpec("keys", .string, "", "Maximum number of keys"),
          FlagSpec("write-rate", .string, "", "Bytes per second beyond which puts have to wait"),
          FlagSpec(
            "leases", .string, "",
            "Maximum number of leases of the users who may write the prefix"),
        ], action: set),
      CommandSpec("list", "", "Lists the quotas and their use", action: list),
      CommandSpec("remove", "<prefix>", "Removes the quota of a prefix", action: remove),
    ], needsWholeName: true)

  @Sendable
  private static func set(_ call: Invocation) async throws(CommandFailure) {
    let (prefix, changes) = (try prefix(call), try changes(call.flags))
    let session = try await call.connect()
    // This also fails on a cluster that would store the quota without enforcing it.
    let space = try await UsageQuery(session: session, timeout: session.commandTimeout)
      .report(UsageRequest(.space, prefix: prefix, limit: 1))
    let limits = try await update(Data(QuotaLimits.keyPrefix + prefix), session.client) { limits in
      for (resource, limit) in changes { limits[resource] = limit }
      limits.bytesWhenSet = space.total.liveBytes > limits.bytes ?? .max ? space.total.liveBytes : 0
    }
    confirm("set", prefix, limits, session)
    let row = try? await quotas(session, under: prefix).rows.first { $0.name == prefix }
    let use = row?.figures ?? space.total
    if session.format != .json {
      for resource in QuotaResource.allCases {
        session.console.print("  \(resource.flag): \(describe(resource, limits, use))")
      }
    }
    for warning in await warnings(prefix, limits, use, session.client) {
      session.console.printError("Warning: \(warning).")
    }
  }

  /// Changes a definition, and starts again if somebody else has changed it meanwhile.
  private static func update(_ key: Data, _ client: EtcdClient, change: (inout QuotaLimits) -> Void)
    async throws(CommandFailure) -> QuotaLimits
  {
    var refusals = 0
    while true {
      let old = try await reporting { () async throws(EtcdClientError) in
        try await client.range(Etcdserverpb_RangeRequest.with { $0.key = key }).kvs.first
      }
      var limits = old.flatMap { QuotaLimits(value: ArraySlice($0.value)) } ?? QuotaLimits()
      change(&limits)
      guard limits != QuotaLimits() else {
        throw .badArguments("a quota needs at least one limit; use quota remove to lift all")
      }
      var (isUnchanged, put) = (Etcdserverpb_Compare(), Etcdserverpb_RequestOp())
      (isUnchanged.key, isUnchanged.target, isUnchanged.result) = (key, .mod, .equal)
      isUnchanged.modRevision = old?.modRevision ?? 0
      put.requestPut.key = key
      put.requestPut.value = Data(limits.json.compactText.utf8)
      let request = Etcdserverpb_TxnRequest.with {
        ($0.compare, $0.success) = ([isUnchanged], [put])
      }
      do throws(EtcdClientError) {
        if try await client.txn(request).succeeded { return limits }
      } catch {
        // The member can pass only those alarms that it knew of when it proposed the write.
        refusals += 1
        guard error.matches(.noSpace), refusals < 5 else { throw CommandFailure(error) }
      }
    }
  }

  @Sendable
  private static func remove(_ call: Invocation) async throws(CommandFailure) {
    let prefix = try prefix(call)
    let session = try await call.connect()
    var request = Etcdserverpb_DeleteRangeRequest()
    request.key = Data(QuotaLimits.keyPrefix + prefix)
    let response = try await reporting { [request] () async throws(EtcdClientError) in
      try await session.client.deleteRange(request)
    }
    guard response.deleted > 0 else {
      throw CommandFailure(
        CommandFailure.Code.error, "prefix \(GoText.quote(prefix)) has no quota; see quota list")
    }
    confirm("removed", prefix, QuotaLimits(), session)
  }

  @Sendable
  private static func list(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.isEmpty else {
      throw .badArguments("quota list command accepts no arguments")
    }
    let session = try await call.connect()
    let report = try await quotas(session, under: [])
    let rows = report.rows.map { row in
      [row.shownName] + QuotaResource.allCases.map { cell($0, of: row) }
    }
    try session.show(
      report, as: Table(header: ["prefix"] + QuotaResource.allCases.map(\.rawValue), rows: rows))
  }

  private static func quotas(_ session: Session, under prefix: [UInt8])
    async throws(CommandFailure) -> UsageReport
  {
    try await UsageQuery(session: session, timeout: session.commandTimeout)
      .report(UsageRequest(.quotas, prefix: prefix))
  }

  // MARK: - Output

  private static func confirm(
    _ verb: String, _ prefix: [UInt8], _ limits: QuotaLimits, _ session: Session
  ) {
    session.console.print(
      session.format == .json
        ? limits.json.compactText : "Quota of prefix \(GoText.quote(prefix)) \(verb)")
  }

  private static func cell(_ resource: QuotaResource, of row: UsageRow) -> String {
    let use = resource.text(resource.use(in: row.figures))
    return row.limits?[resource].map { "\(use) of \(resource.text($0))" } ?? use
  }

  private static func describe(
    _ resource: QuotaResource, _ limits: QuotaLimits, _ use: UsageFigures
  ) -> String {
    guard let limit = limits[resource] else { return "no limit" }
    let remark =
      resource == .writeRate
      ? "after a burst of \(NumberText.size(Int64(limit * RateAllowance.burstSeconds)))"
      : "with \(resource.text(resource.use(in: use))) in use"
    return "\(resource.text(limit)), \(remark)"
  }

  /// Names what is valid, but probably not what the operator meant.
  private static func warnings(
    _ prefix: [UInt8], _ limits: QuotaLimits, _ use: UsageFigures, _ client: EtcdClient
  ) async -> [String] {
    var warnings: [String] = []
    if let star = prefix.firstIndex(of: UInt8(ascii: "*")) {
      warnings.append(
        "a prefix is not a pattern, so this quota covers only keys with a literal \"*\". If you "
          + "meant \(GoText.quote(Bytes(prefix[..<star]))), set that quota and remove this one")
    }
    for resource in QuotaResource.allCases {
      guard let limit = limits[resource] else { continue }
      let refused = [.writeRate: "put", .leases: "new lease"][resource] ?? "new key"
      if limit == 0 {
        warnings.append(
          "--\(resource.flag) 0 refuses every \(refused). To lift the limit, use --\(resource.flag) none"
        )
      } else if resource != .writeRate, resource.use(in: use) > limit {
        warnings.append(
          "the prefix is already above --\(resource.flag), so every \(refused) is refused")
      }
    }
    if limits.leases != nil, !prefix.isEmpty, (try? await client.authStatus())?.enabled == false {
      warnings.append(
        "leases belong to a prefix through their users, so --leases has no effect until "
          + "authentication is enabled. The prefix \"\" limits all leases even without it")
    }
    return warnings
  }

  // MARK: - Arguments

  private static func prefix(_ call: Invocation) throws(CommandFailure) -> [UInt8] {
    guard call.positionals.count == 1 else {
      throw .badArguments("the command needs exactly one prefix; \"\" covers all keys")
    }
    return RawText.bytes(call.positionals[0])
  }

  private static func changes(_ flags: FlagValues) throws(CommandFailure) -> [(QuotaResource, Int?)]
  {
    var changes: [(QuotaResource, Int?)] = []
    for resource in QuotaResource.allCases where flags.isSet(resource.flag) {
      let name = resource.flag
      let text = flags.string(name).lowercased()
      let limit = amount(text, of: resource)
      guard text == "none" || (0...QuotaLimits.valueMax).contains(limit ?? -1) else {
        let expected =
          resource.isCount ? "a whole number" : "a size up to 1024TiB, such as 5000, 400MB or 1GiB"
        throw .badArguments(
          "--\(name) \(GoText.quote(flags.string(name))): expected \(expected), or none")
      }
      changes.append((resource, limit))
    }
    guard !changes.isEmpty else {
      throw .badArguments("quota set command needs --bytes, --keys, --write-rate or --leases")
    }
    return changes
  }

  /// Also reads an amount as `quota list` prints it.
  private static func amount(_ text: String, of resource: QuotaResource) -> Int? {
    if resource.isCount {
      // Counts have no fractions, so commas that group thousands are not ambiguous.
      let count = Int(text.filter { $0 != "," })
      return count.map { NumberText.grouped($0) } == text ? count : Int(text)
    }
    let size = resource == .writeRate && text.hasSuffix("/s") ? String(text.dropLast(2)) : text
    return (try? ByteSize.parse(size)).map { Int($0) }
  }
}

extension QuotaResource {
  fileprivate var flag: String { self == .writeRate ? "write-rate" : rawValue }
  fileprivate var isCount: Bool { self == .keys || self == .leases }

  fileprivate func text(_ amount: Int) -> String {
    isCount
      ? NumberText.grouped(amount)
      : NumberText.size(Int64(amount)) + (self == .writeRate ? "/s" : "")
  }
}
