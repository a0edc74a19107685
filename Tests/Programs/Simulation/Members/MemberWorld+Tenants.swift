import ApusBase
import ApusClientAPI
import ApusHTTP
import ApusUsage
import FoundationEssentials
import StoreActor

/// The client of one request to the JSON gateway. It belongs to the simulation's one thread.
private final class JSONClient: HTTPResponder, @unchecked Sendable {
  let call: SimulatedCall
  let queuedBytes = 0
  private(set) var status: Int?

  init(_ call: SimulatedCall) { self.call = call }

  func begin(status: Int, headers: [HTTPField], length: Int?) { self.status = status }
  func send(_ body: Bytes) {}
  func end() {}
}

extension MemberWorld {
  /// Key 0 has a write rate, and key 1 may not be written. One connection pipelines all kinds of writes over
  /// gRPC, and another one puts in JSON, while the member is disturbed once. ``WriteHistory`` checks
  /// their order and their cancellations.
  func runTenants(at node: MemberNode) throws(Violation) {
    guard let quotas = node.actors?.store.settings.quotas else { return }
    try wait(options.requestTimeout)
    var (throttled, full) = (QuotaLimits(), QuotaLimits())
    (throttled.writeRate, throttled.bytes, full.writeRate) = (50, 100_000, 0)
    quotas.table = QuotaTable(
      [throttled, full].enumerated().map { key, limits in
        let balance = QuotaBalance(
          limits: limits, keys: 0, bytes: 0, now: Instant(nanoseconds: now))
        return QuotaAccount(prefix: Model.name(key), balance)
      })
    var posts: [Int: [JSONClient]] = [:]
    for step in 0..<300 {
      if step == 150 { disturb(node, until: now + World.second) }
      if step == 250 { setLinks(of: node, to: nodes, blocked: false) }
      var leases: [LeaseID] = []
      let command = Workload(options: options).makeCommand(&random, oracle.model, leases: &leases)
      let call = offer(command, to: node, timeout: 1 << draw(24...32))
      if chance(1, of: 8) { cancel(call) }
      posts[step % 2, default: []].append(post(key: step % 2, value: UInt64(step), to: node))
      try wait(Self.writeInterval)
    }
    try wait(options.requestTimeout)
    let (slow, refused) = (posts[0] ?? [], posts[1] ?? [])
    try require(
      refused.allSatisfy { $0.call.request == nil } && slow.contains { $0.call.request == nil },
      .budgets, "\(node.id) proposes writes beyond their quotas")
    quotas.table = QuotaTable()
    try wait(2 * options.requestTimeout)
    try require(
      (slow + refused).allSatisfy { $0.status != nil } && slow.last?.status == 200, .recoveryTime,
      "writes still wait at \(node.id), or fail, although their quota is gone")
  }

  private func post(key: Int, value: UInt64, to node: MemberNode) -> JSONClient {
    let command = Command.put(key: key, value: value, lease: 0)
    let (kind, request) = Workload.encode(command)
    let client = JSONClient(makeCall(.write(command, kind, request), on: node))
    let texts = [Model.name(key), Model.value(value)].map { Data($0).base64EncodedString() }
    let body = Bytes(#"{"key": "\#(texts[0])", "value": "\#(texts[1])"}"#.utf8)
    node.unproposed.append(client.call)
    writeHistory.arrived(client.call)
    node.onServer { _ = $0.request("POST", "/v3/kv/put", body: body, responder: client) }
    collect(node)
    return client
  }
}
