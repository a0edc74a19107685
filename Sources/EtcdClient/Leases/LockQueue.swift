// The queue of keys that decides who holds a lock or leads an election.

import EtcdAPI
package import FoundationEssentials

extension LeaseSession {
  /// Joins the queue of `name` and waits until this session is first. If the wait fails or is
  /// cancelled, the session leaves the queue.
  ///
  /// - Returns: nil if the lease was lost meanwhile.
  package func acquire(
    _ name: Data, value: Data = Data()
  ) async throws(EtcdClientError) -> OwnedKey? {
    let entry = try await enqueue(name, value: value, timeout: .never)
    do throws(EtcdClientError) {
      return try await waitUntilFirst(entry, timeout: .never)
    } catch {
      // A new task, because the current one may be cancelled.
      await Task { () async -> Void in try? await entry.key.release() }.value
      throw error
    }
  }

  /// A session's place in a queue.
  struct QueueEntry: Sendable {
    let prefix: Data
    let key: OwnedKey
    let isFirst: Bool
  }

  /// Creates the session's key and reads the oldest key of the queue, in one transaction.
  ///
  /// The key is `name/LEASE`, as in etcd's `concurrency` package, so that both clients can share a
  /// queue. A repeated request keeps the key's place, which makes it safe to retry.
  func enqueue(
    _ name: Data, value: Data, timeout: CallOptions.Timeout
  ) async throws(EtcdClientError) -> QueueEntry {
    let prefix = name + Data("/".utf8)
    let key = prefix + Data(String(UInt64(bitPattern: lease), radix: 16).utf8)
    var oldest = Etcdserverpb_RequestOp()
    oldest.requestRange = Etcdserverpb_RangeRequest(firstOf: prefix, by: .ascend)
    var request = EtcdClient.Transaction.if(.isMissing(key))
      .then(.put(key, value, lease: EtcdClient.Lease(id: lease))).else(.get(key)).request
    request.success.append(oldest)
    request.failure.append(oldest)
    let response = try await client.txn(request, CallOptions(timeout: timeout, isPersistent: true))
    guard response.responses.count == 2 else {
      throw EtcdClientError(.internal, "the response to a transaction is incomplete")
    }
    let revision = response.header.revision
    let created = response.responses[0].responseRange.kvs.first?.createRevision ?? revision
    return QueueEntry(
      prefix: prefix,
      key: OwnedKey(client: client, key: key, createRevision: created, revision: revision),
      isFirst: response.responses[1].responseRange.kvs.first?.key == key)
  }

  /// Each session watches only its predecessor, so a release wakes one waiter and not all.
  ///
  /// - Returns: nil if the lease was lost meanwhile.
  func waitUntilFirst(
    _ entry: QueueEntry, timeout: CallOptions.Timeout
  ) async throws(EtcdClientError) -> OwnedKey? {
    var owned = entry.key
    if !entry.isFirst {
      let options = CallOptions(timeout: timeout, isPersistent: true)
      var predecessors = Etcdserverpb_RangeRequest(firstOf: entry.prefix, by: .descend)
      predecessors.maxCreateRevision = owned.createRevision - 1
      while true {
        let response = try await client.range(predecessors, options)
        guard let predecessor = response.kvs.first else { break }
        try await waitForDeletion(of: predecessor.key, from: response.header.revision, timeout)
      }
      let response = try await client.range(Etcdserverpb_RangeRequest(.key(owned.key)), options)
      // A delayed duplicate of the request may have recreated a deleted key at the queue's end.
      guard response.kvs.first?.createRevision == owned.createRevision else { return nil }
      owned.revision = response.header.revision
    }
    return isLost ? nil : owned
  }

  /// Also returns if the revision has been compacted, or a restore has undone it, so the caller
  /// has to read again.
  private func waitForDeletion(
    of key: Data, from revision: Int64, _ timeout: CallOptions.Timeout
  ) async throws(EtcdClientError) {
    var create = Etcdserverpb_WatchCreateRequest()
    create.key = key
    create.startRevision = revision
    create.filters = [.noput]
    let stream = try client.watch(create, followsRead: true, timeout: timeout)
    do throws(EtcdClientError) {
      while let response = try await stream.next() {
        if !response.events.isEmpty || response.compactRevision != 0 { return }
        if response.canceled { throw EtcdClientError(.unknown, response.cancelReason) }
      }
    } catch {
      guard error.reason == .futureRevision else { throw error }
    }
  }
}

extension Etcdserverpb_RangeRequest {
  /// Reads the oldest or the newest key of a queue.
  init(firstOf prefix: Data, by order: SortOrder) {
    self.init(.prefix(prefix))
    sortTarget = .create
    sortOrder = order
    limit = 1
  }
}

/// The key of a held lock or a won election.
package struct OwnedKey: Sendable {
  let client: EtcdClient
  package let key: Data
  let createRevision: Int64
  /// The store's revision when the key was found to be the oldest.
  package internal(set) var revision: Int64

  /// Deletes the key, unless it has been deleted and created again meanwhile.
  package func release() async throws(EtcdClientError) {
    let deletion = EtcdClient.Transaction.if(.createRevision(of: key, .equal, createRevision))
      .then(.delete(key))
    _ = try await client.txn(deletion.request, CallOptions(isPersistent: true))
  }
}
