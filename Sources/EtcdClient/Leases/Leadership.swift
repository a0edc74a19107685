// Who leads an election, as it changes.

package import EtcdAPI
package import FoundationEssentials

extension EtcdClient {
  /// Reports the leader of an election and each of its values, then every later leader. Values that
  /// follow each other quickly may be skipped when the leader changes; the last one never is.
  ///
  /// - Throws: what ended the observation; it has no regular end.
  package func observeLeader(
    of election: Data, _ report: (Etcdserverpb_RangeResponse) async throws(EtcdClientError) -> Void
  ) async throws(EtcdClientError) {
    let prefix = election + Data("/".utf8)
    let oldest = Etcdserverpb_RangeRequest(firstOf: prefix, by: .ascend)
    while true {
      var response = try await range(oldest, CallOptions(timeout: .never))
      guard let leader = response.kvs.first else {
        try await waitForCandidate(prefix, from: response.header.revision + 1)
        continue
      }
      // How many candidates there are is no part of the answer.
      response.more = false
      response.count = 0
      try await report(response)
      try await follow(leader.key, from: response.header.revision + 1, report)
    }
  }

  private func waitForCandidate(
    _ prefix: Data, from revision: Int64
  ) async throws(EtcdClientError) {
    var create = Etcdserverpb_WatchCreateRequest()
    create.key = prefix
    create.rangeEnd = KeyRange.end(ofPrefix: prefix)
    create.startRevision = revision
    create.filters = [.nodelete]
    let stream = try watch(create)
    while let response = try await stream.next() {
      if !response.events.isEmpty || response.compactRevision != 0 { return }
      if response.canceled { throw EtcdClientError(.unknown, response.cancelReason) }
    }
  }

  /// Reports the values of one leader until its key is gone.
  private func follow(
    _ key: Data, from revision: Int64,
    _ report: (Etcdserverpb_RangeResponse) async throws(EtcdClientError) -> Void
  ) async throws(EtcdClientError) {
    var create = Etcdserverpb_WatchCreateRequest()
    create.key = key
    create.startRevision = revision
    let stream = try watch(create)
    while let response = try await stream.next() {
      if response.compactRevision != 0 { return }
      if response.canceled { throw EtcdClientError(.unknown, response.cancelReason) }
      for event in response.events {
        if event.type == .delete { return }
        var answer = Etcdserverpb_RangeResponse()
        answer.header = response.header
        answer.kvs = [event.kv]
        try await report(answer)
      }
    }
  }
}
