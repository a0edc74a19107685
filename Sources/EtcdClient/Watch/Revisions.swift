// The changes of a watch, grouped by revision.

import EtcdAPI

extension EtcdClient {
  /// All changes that one write or transaction has made to the watched keys.
  public struct Revision: Hashable, Sendable {
    /// The store's revision after these changes.
    public let number: Int64
    /// The changes, in the order in which they were made. There is at least one.
    public let changes: [Change]
  }
}

extension EtcdClient.Watch {
  /// The same watch, which delivers all changes of a revision together.
  ///
  /// ```swift
  /// for try await revision in client.watch(.prefix("accounts/")).revisions {
  ///   print("changed together: \(revision.changes.map(\.key))")
  /// }
  /// ```
  ///
  /// The revision at which the store was compacted counts as compacted here, because older releases
  /// of etcd keep only a part of it.
  public var revisions: Revisions { Revisions(watch: self) }

  /// An endless sequence of whole revisions.
  public struct Revisions: AsyncSequence, Sendable {
    /// The changes of one revision.
    public typealias Element = EtcdClient.Revision
    /// The error that ends a watch.
    public typealias Failure = EtcdClientError

    fileprivate let watch: EtcdClient.Watch

    /// Starts a watch.
    public func makeAsyncIterator() -> Iterator { Iterator(watch) }

    /// A running watch. It is cancelled when the iterator is released.
    public struct Iterator: AsyncIteratorProtocol {
      private let stream: Result<WatchStream, EtcdClientError>
      private var events: ArraySlice<Mvccpb_Event> = []

      fileprivate init(_ watch: EtcdClient.Watch) {
        stream = Result { () throws(EtcdClientError) in
          try watch.client.watch(watch.request, overlaps: true)
        }
      }

      /// Waits for the next revision that changes a watched key.
      public mutating func next(
        isolation actor: isolated (any Actor)?
      ) async throws(EtcdClientError) -> EtcdClient.Revision? {
        do throws(EtcdClientError) {
          if events.isEmpty { events = try await stream.get().nextEvents()[...] }
        } catch var error {
          // The caller may start again there, so it must be a revision that is still whole.
          error.compactRevision? += 1
          throw error
        }
        let number = events[events.startIndex].kv.modRevision
        let changes = events.prefix { $0.kv.modRevision == number }.map { EtcdClient.Change($0) }
        events.removeFirst(changes.count)
        return EtcdClient.Revision(number: number, changes: changes)
      }
    }
  }
}
