import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// etcd's Watch service: joins clients' streams to the watchers in the store.
final class WatchService {
  let pipeline: RequestPipeline
  // Unchecked exclusivity: no access to this value calls anything outside of it.
  @exclusivity(unchecked) var encoder: WatchResponseEncoder
  private var streams: [UInt64: WatchStream] = [:]
  private var agenda = Agenda()

  init(_ pipeline: RequestPipeline) {
    self.pipeline = pipeline
    encoder = WatchResponseEncoder(
      cluster: pipeline.member.settings.cluster, member: pipeline.member.settings.member,
      fragmentBytes: pipeline.session.receiveMessageBytesMax)
  }

  /// - Parameter consumer: takes the responses in place of the call's client.
  func open(_ call: Call, consumer: ((Bytes) -> Void)? = nil) -> WatchStream {
    let stream = WatchStream(id: pipeline.member.ids.next(), call, self, consumer)
    streams[stream.id] = stream
    schedule(stream)
    tell(.open(stream.id, clientAddress: call.clientAddress))
    return stream
  }

  /// - Throws: ``TokenPending``, or what is wrong with the message. A watcher that is refused leaves the stream open.
  func watch(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_WatchRequest(copying: message)
    guard let stream = call.observer as? WatchStream else { return }
    switch request.requestUnion {
    case .createRequest(let create):
      do {
        let caller = try pipeline.callers.caller(of: call)
        pipeline.member.host.load.setClient(call.clientName(caller), of: stream.id)
        add(WatchCreate(create), to: stream, .client(caller))
      } catch let error as EtcdError {
        add(WatchCreate(create), to: stream, .refused(error))
      }
    case .cancelRequest(let cancel):
      stream.unnoticed.clientCancelled(cancel.watchID)
      tell(.cancel(stream.id, watchID: cancel.watchID))
    case .progressRequest: tell(.progress(stream.id))
    case nil: break
    }
  }

  /// Answers a creation, if it is one, with a refusal. The stream lives on.
  func refuse(_ call: Call, _ message: Bytes, _ error: EtcdError) {
    guard let stream = call.observer as? WatchStream,
      case .createRequest(let create) =
        (try? Etcdserverpb_WatchRequest(serializedBytes: message))?.requestUnion
    else { return }
    add(WatchCreate(create), to: stream, .refused(error))
  }

  private func add(_ create: WatchCreate, to stream: WatchStream, _ caller: WatchCaller) {
    stream.call.audit?.watcherRequested(create)
    tell(.create(stream.id, create, caller))
  }

  /// For the metrics, the time that this takes is divided evenly among the responses.
  func deliver(_ deliveries: [WatchDelivery]) {
    let (start, metrics) = (Instant.now, pipeline.member.metrics.watch)
    var (batches, events, progress, control) = (0, 0, 0, 0)
    for delivery in deliveries {
      streams[delivery.stream]?.add(delivery)
      events += delivery.eventCount
      for output in delivery.outputs {
        switch output {
        case .events: batches += 1
        case .progress: progress += 1
        default:
          control += 1
          if let stream = streams[delivery.stream] {
            stream.unnoticed.note(
              output, hasIgnoredBefore: stream.call.connection?.hasIgnoredWatchEnd == true,
              now: pipeline.member.now)
            if !stream.unnoticed.isEmpty { agenda.schedule(stream.id, at: .zero) }
            stream.call.audit?.watcherAnswered(output, on: stream.call)
          }
        }
      }
    }
    let each = Instant.now.seconds(since: start) / Double(max(1, batches + progress + control))
    metrics.sendStream.observe(each, times: batches)
    metrics.sendPerEvent.observe(each * Double(batches) / Double(max(1, events)), times: events)
    metrics.sendControl.observe(each, times: control)
    metrics.sendProgress.observe(each, times: progress)
  }

  // MARK: - Streams

  func tell(_ command: WatchCommand) { pipeline.store.watchCommands.append(command) }

  func ended(_ id: UInt64) {
    streams.removeAndShrink(id)
    agenda.remove(id)
    pipeline.member.host.load.setClient(nil, of: id)
    tell(.close(id))
  }

  func schedule(_ stream: WatchStream) { agenda.schedule(stream.id, at: stream.dueAt) }

  func tick() {
    let now = pipeline.member.now
    for stream in inOrder(agenda.takeDue(now: now).compactMap { streams[$0] }) {
      if stream.awaitsMemory { stream.becameWritable() }
      // A lock or an election ends its own call.
      guard stream.call.method == .watch, !stream.call.isOver else { continue }
      stream.reportProgress(now: now)
      if (stream.call.deadline ?? .never) <= now {
        stream.call.fail(.deadlineExceeded)
      } else if let failure = stream.unnoticed.failure(now: now) {
        stream.call.connection?.hasIgnoredWatchEnd = true
        stream.call.fail(failure)
      } else {
        schedule(stream)
      }
    }
  }

  /// Ends the streams that require a leader, after a long time without one.
  func endLeaderless() { end(with: .noLeader, where: \.needsLeader) }

  func shutDown() { end(with: .stopped) { _ in true } }

  private func end(with error: EtcdError, where isMeant: (Call) -> Bool) {
    for stream in inOrder(streams.values.filter { $0.call.method == .watch && isMeant($0.call) }) {
      stream.call.fail(error)
    }
  }

  private func inOrder(_ streams: [WatchStream]) -> [WatchStream] {
    streams.sorted { ($0.lentAt, $0.id) < ($1.lentAt, $1.id) }
  }
}

extension WatchCreate {
  init(_ request: Etcdserverpb_WatchCreateRequest) {
    self.init(
      key: Bytes(request.key), rangeEnd: Bytes(request.rangeEnd),
      startRevision: request.startRevision, progressNotify: request.progressNotify,
      noPut: request.filters.contains(.noput), noDelete: request.filters.contains(.nodelete),
      prevKV: request.prevKv, watchID: request.watchID, fragment: request.fragment)
  }
}
