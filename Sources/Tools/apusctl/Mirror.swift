// One cluster's keys in another.

import EtcdAPI
import EtcdClient
import FoundationEssentials
import Synchronization

/// Copies the keys with a prefix, then every change in the order of the source.
final class Mirror: Sendable {
  private static let pageLimit: Int64 = 1000
  /// Puts on their way at once while the first copy is made; its keys are all different.
  private static let putsMax = 32

  private let source: EtcdClient
  private let destination: EtcdClient
  private let prefix: Data
  private let destinationPrefix: Data
  private let operationsMax: Int
  private let total = Mutex(0)

  /// - Parameters:
  ///   - destinationPrefix: stands in the copy where the source has `prefix`.
  ///   - operationsMax: what the destination takes in one transaction.
  init(
    source: EtcdClient, destination: EtcdClient, prefix: Data, destinationPrefix: Data,
    operationsMax: Int
  ) {
    self.source = source
    self.destination = destination
    self.prefix = prefix
    self.destinationPrefix = destinationPrefix
    self.operationsMax = operationsMax
  }

  /// How many changes the destination has got.
  var copied: Int { total.withLock { $0 } }

  private var first: Data { prefix.isEmpty ? KeyRange.zero : prefix }

  private func translated(_ key: Data) -> Data { destinationPrefix + key.dropFirst(prefix.count) }

  // MARK: What is there

  /// Copies the keys as they are at one revision, which it returns.
  func copy() async throws(EtcdClientError) -> Int64 {
    var request = Etcdserverpb_RangeRequest()
    request.key = first
    request.rangeEnd = KeyRange.end(ofPrefix: prefix)
    request.limit = Self.pageLimit
    while true {
      let page = try await source.range(request, CallOptions(timeout: .never))
      if request.revision == 0 { request.revision = page.header.revision }
      try await put(page.kvs)
      guard page.more, let last = page.kvs.last else { return request.revision }
      request.key = last.key + KeyRange.zero
    }
  }

  private func put(_ entries: [Mvccpb_KeyValue]) async throws(EtcdClientError) {
    let failure = await withTaskGroup(of: EtcdClientError?.self) { group -> EtcdClientError? in
      var rest = entries[...]
      for entry in rest.prefix(Self.putsMax) { group.addTask { await self.put(entry) } }
      rest = rest.dropFirst(Self.putsMax)
      for await failure in group {
        if let failure { return failure }
        if let entry = rest.popFirst() { group.addTask { await self.put(entry) } }
      }
      return nil
    }
    if let failure { throw failure }
  }

  private func put(_ entry: Mvccpb_KeyValue) async -> EtcdClientError? {
    var request = Etcdserverpb_PutRequest()
    request.key = translated(entry.key)
    request.value = entry.value
    do throws(EtcdClientError) {
      _ = try await destination.put(request)
      total.withLock { $0 += 1 }
      return nil
    } catch {
      return error
    }
  }

  // MARK: Changes

  /// Repeats the source's transactions. Ends only with an error.
  func follow(from revision: Int64) async throws(EtcdClientError) {
    var create = Etcdserverpb_WatchCreateRequest()
    create.key = first
    create.rangeEnd = KeyRange.end(ofPrefix: prefix)
    create.startRevision = revision
    let stream = try source.watch(create)
    while let response = try await stream.next() {
      if response.compactRevision != 0 {
        throw EtcdClientError(.compacted)
      }
      if response.canceled { throw EtcdClientError(.unknown, response.cancelReason) }
      for transaction in Self.transactions(response.events, operationsMax: operationsMax) {
        try await apply(transaction)
      }
    }
  }

  /// Events of one revision stay together, as far as a transaction can hold them.
  static func transactions(
    _ events: [Mvccpb_Event], operationsMax: Int
  ) -> [ArraySlice<Mvccpb_Event>] {
    var result: [ArraySlice<Mvccpb_Event>] = []
    var start = 0
    for index in events.indices.dropFirst() {
      let isNext = events[index].kv.modRevision != events[index - 1].kv.modRevision
      guard isNext || index - start == operationsMax else { continue }
      result.append(events[start..<index])
      start = index
    }
    return events.isEmpty ? [] : result + [events[start...]]
  }

  private func apply(_ events: ArraySlice<Mvccpb_Event>) async throws(EtcdClientError) {
    var request = Etcdserverpb_TxnRequest()
    request.success = events.map { event in
      var operation = Etcdserverpb_RequestOp()
      if event.type == .delete {
        operation.requestDeleteRange.key = translated(event.kv.key)
      } else {
        operation.requestPut.key = translated(event.kv.key)
        operation.requestPut.value = event.kv.value
      }
      return operation
    }
    _ = try await destination.txn(request)
    total.withLock { $0 += events.count }
  }
}
