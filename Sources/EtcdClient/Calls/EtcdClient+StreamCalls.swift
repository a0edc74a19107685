// The streaming calls.

package import EtcdAPI
import SwiftProtobuf

/// A running watch: its responses, and requests for progress.
package final class WatchStream: AsyncSequence, Sendable {
  package typealias Element = Etcdserverpb_WatchResponse
  package typealias Failure = EtcdClientError
  package typealias Iterator = ResponseStream<Etcdserverpb_WatchResponse>.Iterator

  private let responses: ResponseStream<Etcdserverpb_WatchResponse>
  private let askProgress: @Sendable () -> Void

  init(
    responses: ResponseStream<Etcdserverpb_WatchResponse>,
    askProgress: @escaping @Sendable () -> Void
  ) {
    self.responses = responses
    self.askProgress = askProgress
  }

  /// As ``ResponseStream/next()``: responses with events, progress (neither events nor flags), and
  /// last, if the server ends the watch, one with `canceled`.
  package func next() async throws(EtcdClientError) -> Etcdserverpb_WatchResponse? {
    try await responses.next()
  }

  /// The events that have arrived already.
  func takeBufferedEvents() -> [Mvccpb_Event] {
    responses.takeBuffered { !$0.canceled }.flatMap(\.events)
  }

  package func makeAsyncIterator() -> Iterator { responses.makeAsyncIterator() }

  /// Asks the server for a progress response, which it sends only if the watch is caught up.
  package func requestProgress() { askProgress() }

  package func cancel() { responses.cancel() }
}

extension EtcdClient {
  /// Starts a watch that survives lost connections and failing members: it resumes after the last
  /// revision delivered. Responses that only confirm the creation are not passed on.
  ///
  /// - Parameter overlaps: Asks each member for one revision more than is needed, and discards it.
  ///   etcd before 3.4.34 and 3.5.16 omits the deletions of the revision at which it has compacted
  ///   (`tombstone-at-compaction` in docs/compatibility.md). With the overlap, a watch that would
  ///   start at that revision is cancelled as compacted.
  /// - Parameter followsRead: The store has had the revision before the start. If it turns out to be
  ///   at an earlier one, it was restored, and the watch fails with `futureRevision`.
  package func watch(
    _ request: Etcdserverpb_WatchCreateRequest, requireLeader: Bool = false, overlaps: Bool = false,
    followsRead: Bool = false, timeout: CallOptions.Timeout = .never
  ) throws(EtcdClientError) -> WatchStream {
    let span = CallSpan(.watch)
    let buffer = ResponseBuffer<Etcdserverpb_WatchResponse>(
      capacity: configuration.streamBufferMax, span: span)
    let operation = WatchOperation(
      pool: core.pool, request: request, namespace: namespace,
      requiresLeader: requireLeader || configuration.requiresLeader, overlaps: overlaps,
      followsRead: followsRead, deadline: deadline(timeout), span: span, buffer: buffer)
    return WatchStream(responses: try start(operation, buffer)) { [core] in
      _ = core.submit { operation.requestProgress() }
    }
  }

  /// Renews a lease every third of its TTL. The stream ends without an error when the lease no
  /// longer exists, or when its TTL has passed without a confirmed renewal. Renewals do not wait
  /// for the reader.
  package func leaseKeepAlive(
    id: Int64
  ) throws(EtcdClientError) -> ResponseStream<Etcdserverpb_LeaseKeepAliveResponse> {
    try keepAlive(id: id, validity: nil)
  }

  func keepAlive(
    id: Int64, validity: LeaseValidity?
  ) throws(EtcdClientError) -> ResponseStream<Etcdserverpb_LeaseKeepAliveResponse> {
    var message = Etcdserverpb_LeaseKeepAliveRequest()
    message.id = id
    let request = try callRequest(.leaseKeepAlive, message, CallOptions(timeout: .never))
    let buffer = ResponseBuffer<Etcdserverpb_LeaseKeepAliveResponse>(
      capacity: configuration.streamBufferMax)
    return try start(
      KeepAliveOperation(pool: core.pool, request: request, validity: validity, buffer: buffer),
      buffer)
  }

  /// Streams a database image: chunks, then a last one with the SHA-256 of all before it.
  ///
  /// - Parameter timeout: of the whole stream.
  package func snapshot(
    endpoint: Endpoint? = nil, timeout: CallOptions.Timeout = .never
  ) throws(EtcdClientError) -> ResponseStream<Etcdserverpb_SnapshotResponse> {
    try download(
      .snapshot, Etcdserverpb_SnapshotRequest(), CallOptions(timeout: timeout, endpoint: endpoint))
  }

  /// Streams a range in parts, for results that are too large for one response. It ignores the
  /// client's namespace.
  package func rangeStream(
    _ request: Etcdserverpb_RangeRequest, _ options: CallOptions = CallOptions()
  ) throws(EtcdClientError) -> ResponseStream<Etcdserverpb_RangeStreamResponse> {
    try download(.rangeStream, request, options)
  }

  private func download<Response: Message & Sendable>(
    _ method: EtcdMethod, _ request: some Message, _ options: CallOptions
  ) throws(EtcdClientError) -> ResponseStream<Response> {
    var call = try callRequest(method, request, options)
    call.span = CallSpan(method)
    let buffer = ResponseBuffer<Response>(capacity: configuration.streamBufferMax, span: call.span)
    let operation = CallOperation(
      pool: core.pool, request: call,
      onMessage: { operation, bytes in
        guard let response = try? Response(serializedBytes: RawSpan(_unsafeBytes: bytes)) else {
          return operation.cancel(EtcdClientError(.internal, "a response cannot be decoded"))
        }
        if !buffer.push(response) { operation.pause() }
      }, completion: { buffer.finish($0) })
    return try start(operation, buffer)
  }

  /// Starts an operation that fills `buffer`, and returns the reader's end.
  private func start<Response>(
    _ operation: some StreamingOperation, _ buffer: ResponseBuffer<Response>
  ) throws(EtcdClientError) -> ResponseStream<Response> {
    let core = self.core
    guard core.submit({ operation.begin() }) else {
      buffer.finish(.closed)
      throw EtcdClientError.closed
    }
    return ResponseStream(
      buffer: buffer, resume: { _ = core.submit { operation.resume() } },
      stop: { _ = core.submit { operation.cancel(.cancelled) } })
  }
}
