package import ApusBase
package import ApusHTTP
package import ApusObservability
package import EtcdAPI
package import RaftActor
package import StoreActor

/// All that an ``HTTPService`` may use of its client server. Confined to the server's thread.
package final class ServerHandle {
  package let settings: ServerSettings
  package let session: GRPCServerConfiguration
  package let host: any ServerHost
  package let metrics: MemberMetrics
  package let log: EtcdLogger
  private let services: Services
  private let pipeline: RequestPipeline
  private let member: MemberView

  init(_ services: Services) {
    self.services = services
    pipeline = services.pipeline
    member = pipeline.member
    session = pipeline.session
    (settings, host, metrics, log) = (member.settings, member.host, member.metrics, member.log)
  }

  // MARK: - The member's state, as ``MemberView`` has cached it

  package var now: Instant { member.now }
  package var raftStatus: RaftCore.Status { member.raftStatus }
  package var storeStatus: StoreStatus { member.storeStatus }
  package var hasLeader: Bool { member.leader != 0 }
  package var isRefusingLearner: Bool { member.isRefusingLearner }
  package var isStoreStalled: Bool { member.isStoreStalled }

  package func refreshStatus() { member.refreshStatus() }
  package func updateGauges() { services.gauges.update() }

  // MARK: - Checks of a request

  /// Returns false if the request was refused, because its connection has too many unread responses.
  package func admits(_ exchange: HTTPExchange) -> Bool { pipeline.admission.admits(exchange) }

  package func requireUser(_ exchange: HTTPExchange) throws(EtcdError) {
    try pipeline.callers.requireUser(exchange)
  }

  // MARK: - Calls of the API, with the events that a gRPC call has

  package func started(_ call: ServerCall, by exchange: HTTPExchange?) {
    services.started(call, on: exchange?.connection)
  }

  package func received(_ call: ServerCall, _ message: Bytes) {
    message.withUnsafeBytes { services.received(call, $0) }
  }

  package func clientFinished(_ call: ServerCall) { services.clientFinished(call) }
  package func becameWritable(_ call: ServerCall) { services.becameWritable(call) }
  package func cancel(_ call: ServerCall) { if call.cancelLocally() { services.cancelled(call) } }

  // MARK: - Work elsewhere, whose result is handled on the server's thread

  /// Reads without a check of permissions.
  package func read(
    _ kind: StoreRead.Kind, linearizable: Bool, then step: @escaping (StoreReply.Outcome) -> Void
  ) {
    pipeline.reads.read(kind, linearizable ? .linearizable : .local, then: step)
  }

  /// Posts to another member's peer port. The status is nil if there is no response.
  package func post(
    to peer: MemberID, path: String, body: Bytes, headers: [HTTPField],
    then step: @escaping (_ status: Int?, _ body: Bytes) -> Void
  ) {
    let id = member.ids.next()
    services.relayedPosts[id] = step
    host.post(id: id, to: peer, path: path, body: body, headers: headers)
  }

  package func runAside<Value: Sendable>(
    _ thread: SideThread, _ work: @escaping @Sendable () -> Value,
    then step: @escaping (Value) -> Void
  ) {
    let finish = completion(step)
    host.runAside(thread) { finish(work()) }
  }

  /// See ``WorkerResults/completion(_:)``.
  package func completion<Value: Sendable>(
    _ step: @escaping (Value) -> Void
  ) -> @Sendable (Value) -> Void {
    services.workerResults.completion(step)
  }
}
