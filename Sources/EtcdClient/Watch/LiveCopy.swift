// A copy of some keys that follows the store.

import EtcdAPI
import Logging

extension EtcdClient {
  /// Returns the current state of a range of keys, and then a new state after changes.
  ///
  /// ```swift
  /// for try await settings in client.liveCopy(of: .prefix("settings/")) {
  ///   apply(settings.entries.mapValues(\.value))
  /// }
  /// ```
  ///
  /// Each state is one that the store had, and none is older than the one before it. States may be
  /// skipped. The copy outlasts compactions and outages, and leaves a member that is cut off if the
  /// client has another endpoint. While no member has a leader, it waits.
  ///
  /// After a restore, the copy lists the keys again, and its revision can go back.
  /// It cannot notice a restored store that has already
  /// passed the copy's revision, unless the restore has marked the history as compacted.
  ///
  /// Each iteration of the sequence keeps a separate copy. It never ends normally. It throws code
  /// ``EtcdClientError/Code/cancelled`` if the reading task is cancelled, and errors that waiting
  /// cannot cure, such as ``EtcdClientError/Reason/permissionDenied``.
  public func liveCopy(of keys: Keys) -> LiveCopy { LiveCopy(client: self, keys: keys) }

  /// An endless sequence of the states of a range of keys.
  public struct LiveCopy: AsyncSequence, Sendable {
    /// The keys at one revision.
    public typealias Element = State
    /// The error that ends a copy.
    public typealias Failure = EtcdClientError

    let client: EtcdClient
    let keys: Keys
    /// A state that the reader has already. The sequence then begins with the next one.
    var known: State?

    /// Starts a copy.
    public func makeAsyncIterator() -> Iterator { Iterator(client, keys, from: known) }
  }
}

extension EtcdClient.LiveCopy {
  /// A range of keys as it was at one revision.
  public struct State: Hashable, Sendable {
    /// The revision at which the store had this state.
    public private(set) var revision: Int64
    /// The key-value pairs by their keys.
    public private(set) var entries: [EtcdClient.Bytes: EtcdClient.KeyValue] = [:]

    /// The key-value pair of `key`, or nil if the key does not exist.
    public subscript(key: some EtcdClient.BytesConvertible) -> EtcdClient.KeyValue? {
      entries[key.etcdBytes]
    }

    init(_ listed: EtcdClient.KeyValues) {
      revision = listed.revision
      for entry in listed { entries[entry.key] = entry }
    }

    fileprivate mutating func apply(_ events: [Mvccpb_Event]) {
      for event in events {
        let change = EtcdClient.Change(event)
        entries[change.key] = change.kind == .put ? change.entry : nil
        revision = change.revision
      }
    }
  }

  /// A running copy. Its watch is cancelled when the iterator is released.
  public struct Iterator: AsyncIteratorProtocol {
    private static let retryDelay: Duration = .milliseconds(250)

    private let client: EtcdClient
    private let keys: EtcdClient.Keys
    /// Nil if the keys have to be listed.
    private var state: State?
    private var stream: WatchStream?

    fileprivate init(_ client: EtcdClient, _ keys: EtcdClient.Keys, from state: State?) {
      self.client = client
      self.keys = keys
      self.state = state
    }

    /// Waits for the next state.
    public mutating func next(
      isolation actor: isolated (any Actor)?
    ) async throws(EtcdClientError) -> State? {
      while !Task.isCancelled {
        do throws(EtcdClientError) {
          if let revision = state?.revision {
            let stream = try watch(after: revision)
            // Skipping states helps a slow reader to keep up.
            let events = try await stream.nextEvents() + stream.takeBufferedEvents()
            state?.apply(events)
          } else {
            state = try await list()
          }
          return state
        } catch {
          stream = nil
          guard [.compacted, .futureRevision].contains(error.reason) || error.isTemporary else {
            throw error
          }
          client.configuration.logger.info(
            "live copy interrupted; retrying", metadata: ["error": "\(error)"])
          if error.isTemporary { try? await Task.sleep(for: Self.retryDelay) } else { state = nil }
        }
      }
      throw .cancelled
    }

    /// The read is linearizable, so not even a lagging member returns an older state.
    private func list() async throws(EtcdClientError) -> State {
      let options = CallOptions(timeout: .never, requireLeader: true, isPersistent: true)
      let response = try await client.range(Etcdserverpb_RangeRequest(keys), options)
      return State(EtcdClient.KeyValues(response))
    }

    /// The watch requires a leader, so that it leaves a cut-off member even without health checks.
    private mutating func watch(after revision: Int64) throws(EtcdClientError) -> WatchStream {
      if let stream { return stream }
      let request = Etcdserverpb_WatchCreateRequest(keys, from: revision + 1)
      let opened = try client.watch(request, requireLeader: true, overlaps: true, followsRead: true)
      stream = opened
      return opened
    }
  }
}
