import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import RaftActor
import StoreActor

/// The text of all metrics at one moment.
public struct RenderedMetrics: Sendable {
  let text: Bytes
  /// The same by gzip, if anybody has asked for that.
  let compressed: Bytes?
}

/// The page `/metrics`, and the gauges in it that are read off the member's state rather than counted.
///
/// Its text takes milliseconds, for which heartbeats must not wait: it is made on another thread, for several readers at once.
final class MetricsPage {
  /// Each is sent a quarter of a megabyte in the same turn of the loop.
  static let readersPerText = 8

  private struct Reader {
    /// nil for another member.
    let exchange: HTTPExchange?
    var takesGzip = false
    let answer: (RenderedMetrics) -> Void
  }

  private let pipeline: RequestPipeline
  private let inbox: Inbox<ServerInput>
  /// Those whose text is being made, and those who came after it was begun.
  private var served: [Reader] = []
  private var waiting = FirstInFirstOut<Reader>()
  /// Writes that wait for their answer, as the gauge was told last.
  private var reportedWrites = 0

  init(_ pipeline: RequestPipeline, inbox: Inbox<ServerInput>) {
    self.pipeline = pipeline
    self.inbox = inbox
  }

  /// Any method will do, as in etcd.
  func serve(_ exchange: HTTPExchange) {
    guard pipeline.admission.admits(exchange) else { return }
    let accepted = exchange.headers.all("accept-encoding").flatMap { $0.split(separator: ",") }
    let takesGzip = accepted.contains { $0.drop { $0 == " " }.prefix { $0 != ";" } == "gzip" }
    let requests = pipeline.member.metrics.http.metricsRequests
    add(
      Reader(exchange: exchange, takesGzip: takesGzip) { rendered in
        requests.series("200").increment()
        // How far the clocks of members are apart is seen by it.
        var headers = [HTTPField("Date", HTTPDate.now)]
        let compressed = takesGzip ? rendered.compressed : nil
        if compressed != nil { headers.append(HTTPField("Content-Encoding", "gzip")) }
        exchange.respond(
          PageResponse(
            status: 200, contentType: "text/plain; version=0.0.4; charset=utf-8",
            bytes: compressed ?? rendered.text, headers: headers))
      })
  }

  /// The same for readers who get no headers: the time stands in a comment above.
  func withDatedText(for exchange: HTTPExchange?, _ answer: @escaping (Bytes) -> Void) {
    add(Reader(exchange: exchange) { answer(Bytes("# \(HTTPDate.now)\n".utf8) + $0.text) })
  }

  private func add(_ reader: Reader) {
    waiting.append(reader)
    renderIfIdle()
  }

  private func renderIfIdle() {
    guard served.isEmpty else { return }
    while served.count < Self.readersPerText, let reader = waiting.popFirst() {
      if reader.exchange?.isOver != true { served.append(reader) }
    }
    guard !served.isEmpty else { return }
    update()
    pipeline.member.metrics.http.metricsRequestsInFlight.add(Int64(served.count))
    let (id, compresses) = (pipeline.member.ids.next(), served.contains(where: \.takesGzip))
    pipeline.member.host.runAside(.metrics) { [inbox, metrics = pipeline.member.metrics] in
      let text = metrics.render()
      let compressed = compresses ? text.withUnsafeBytes { Gzip.compress($0) } : nil
      inbox.send(.rendered(id: id, RenderedMetrics(text: text, compressed: compressed)))
    }
  }

  func rendered(_ metrics: RenderedMetrics) {
    for reader in served { reader.answer(metrics) }
    pipeline.member.metrics.http.metricsRequestsInFlight.add(-Int64(served.count))
    served = []
    renderIfIdle()
  }

  func update() {
    pipeline.member.refreshStatus()
    let (metrics, store) = (pipeline.member.metrics, pipeline.member.storeStatus)
    metrics.server.hasLeader.set(pipeline.member.leader != 0)
    metrics.server.term.set(pipeline.member.raftStatus.term)
    metrics.server.isLeader.set(pipeline.member.isLeader)
    metrics.server.isLearner.set(pipeline.member.isLearner)
    metrics.server.proposalsCommitted.set(pipeline.member.raftStatus.commit)
    metrics.server.proposalsApplied.set(store.applied)
    // Of all servers together.
    let writes = pipeline.writes.queue.writes.count + pipeline.pending.waiting.writes
    metrics.server.proposalsPending.add(Int64(writes - exchange(&reportedWrites, with: writes)))
    let memory = pipeline.member.settings.memory
    for (use, budget) in [
      ("incoming", memory.incoming), ("queued", memory.queued), ("responses", memory.responses),
      ("overflow", memory.overflow),
    ] {
      metrics.clients.setMemory(for: use, used: budget.used, limit: budget.limit)
    }
    metrics.server.authRevision.set(store.auth.revision)
    metrics.mvcc.openReadTransactions.set(store.readViews)
    metrics.setAlarms(store.alarms.map { ($0.member.hex, $0.kind.name) })
    metrics.mvcc.dbTotalSize.set(store.sizeBytes)
    metrics.mvcc.dbTotalSizeInUse.set(store.sizeInUseBytes)
    metrics.mvcc.currentRevision.set(store.revision)
    metrics.mvcc.compactRevision.set(store.compactRevision)
    metrics.mvcc.keysTotal.set(store.keyCount)
    metrics.watch.streams.set(store.watch.streams)
    metrics.watch.watchers.set(store.watch.watchers)
    metrics.watch.slowWatchers.set(store.watch.slowWatchers)
    metrics.watch.pendingEvents.set(store.watch.pendingEvents)
    metrics.watch.events.advance(to: store.watch.eventsDelivered)
  }
}
