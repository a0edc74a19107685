// Changes of keys, as they happen.

import EtcdAPI

extension EtcdClient {
  /// Watches one key. See ``watch(_:from:returnsPrevious:)-(Keys,_,_)``.
  public func watch(
    _ key: some BytesConvertible, from revision: Int64? = nil, returnsPrevious: Bool = false
  ) -> Watch {
    watch(.key(key), from: revision, returnsPrevious: returnsPrevious)
  }

  /// Watches a range of keys.
  ///
  /// ```swift
  /// for try await change in client.watch(.prefix("services/")) {
  ///   switch change.kind {
  ///   case .put: print("\(change.key) is at \(change.value)")
  ///   case .delete: print("\(change.key) is gone")
  ///   }
  /// }
  /// ```
  ///
  /// Each iteration of the sequence starts a separate watch. If the connection is lost, or the
  /// member hangs or is cut off, the watch resumes at another member after the last change it
  /// delivered. No change is skipped or repeated. A slow reader causes backpressure on the server.
  /// To get all changes of a transaction together, iterate over ``Watch/revisions``.
  ///
  /// The sequence never ends normally. It throws ``EtcdClientError/Reason/compacted`` if the
  /// changes to be delivered were compacted, and code ``EtcdClientError/Code/cancelled`` if the
  /// reading task is cancelled.
  ///
  /// - Parameters:
  ///   - revision: The first revision to deliver, usually one more than that of a read; nil starts
  ///     at the current revision.
  ///   - returnsPrevious: Whether each change includes the previous key-value pair.
  public func watch(
    _ keys: Keys, from revision: Int64? = nil, returnsPrevious: Bool = false
  ) -> Watch {
    var request = Etcdserverpb_WatchCreateRequest(keys, from: revision ?? 0)
    request.prevKv = returnsPrevious
    return Watch(client: self, request: request)
  }

  /// An endless sequence of changes to keys.
  public struct Watch: AsyncSequence, Sendable {
    /// A single change.
    public typealias Element = Change
    /// The error that ends a watch.
    public typealias Failure = EtcdClientError

    let client: EtcdClient
    let request: Etcdserverpb_WatchCreateRequest

    /// Starts a watch.
    public func makeAsyncIterator() -> Iterator { Iterator(self) }

    /// A running watch. It is cancelled when the iterator is released.
    public struct Iterator: AsyncIteratorProtocol {
      private let stream: Result<WatchStream, EtcdClientError>
      private var changes: ArraySlice<Mvccpb_Event> = []

      fileprivate init(_ watch: Watch) {
        stream = Result { () throws(EtcdClientError) in try watch.client.watch(watch.request) }
      }

      /// Waits for the next change.
      public mutating func next(
        isolation actor: isolated (any Actor)?
      ) async throws(EtcdClientError) -> Change? {
        while true {
          if let change = changes.popFirst() { return Change(change) }
          changes = try await stream.get().nextEvents()[...]
        }
      }
    }
  }

  /// One change of one key.
  public struct Change: Hashable, Sendable {
    /// The kinds of change.
    public enum Kind: Sendable {
      /// The key was created or updated.
      case put
      /// The key was deleted, directly or with its lease.
      case delete
    }

    /// The kind of change.
    public let kind: Kind
    /// The key-value pair after the change. For a deletion, only `key` and `modRevision` are set.
    public let entry: KeyValue
    /// The previous key-value pair, if it was requested and has not been compacted.
    public let previous: KeyValue?

    /// The key that changed.
    public var key: Bytes { entry.key }
    /// The new value. It is empty for a deletion.
    public var value: Bytes { entry.value }
    /// The revision of the change. All changes of one transaction have the same revision.
    public var revision: Int64 { entry.modRevision }

    init(_ event: Mvccpb_Event) {
      kind = event.type == .delete ? .delete : .put
      entry = KeyValue(event.kv)
      previous = event.hasPrevKv ? KeyValue(event.prevKv) : nil
    }
  }
}

extension Etcdserverpb_WatchCreateRequest {
  init(_ keys: EtcdClient.Keys, from revision: Int64) {
    self.init()
    key = keys.first
    rangeEnd = keys.end
    startRevision = revision
    // Revisions without a change of these keys count, too: a quiet watch would otherwise ask for
    // compacted ones after a lost connection.
    progressNotify = true
  }
}

extension WatchStream {
  /// Waits for the events of one or more whole revisions (docs/guarantees.md#watches).
  func nextEvents() async throws(EtcdClientError) -> [Mvccpb_Event] {
    while true {
      guard let response = try await next() else { throw .closed }
      if response.canceled { throw EtcdClientError(cancelled: response) }
      if !response.events.isEmpty { return response.events }
    }
  }
}

extension EtcdClientError {
  /// The member has ended a watch.
  init(cancelled response: Etcdserverpb_WatchResponse) {
    if response.compactRevision != 0 {
      self.init(EtcdError.compacted)
      compactRevision = response.compactRevision
      return
    }
    let text = response.cancelReason.text(behind: " desc = ")
    let known = [EtcdError.permissionDenied, .invalidAuthToken, .userEmpty, .noLeader]
    if let error = known.first(where: { $0.message == text }) {
      self.init(error)
    } else {
      self.init(.unknown, text.isEmpty ? "the server cancelled the watch" : text)
    }
  }
}
