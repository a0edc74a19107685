import ApusBase
import ApusCommandKit
import ApusStorage
import EtcdAPI
import EtcdClient
import FoundationEssentials

/// Proves that a snapshot has all writes that were acknowledged before the command began. The RPC
/// alone returns whatever the member has, even if it has been cut off for days.
struct SnapshotBarrier {
  private static let learnerCheck = "/readyz/linearizable_read"

  /// What the snapshot must have reached. It is 0 after a learner's health check, which names none.
  private(set) var revision: Int64 = 0

  /// Returns once a quorum has confirmed that the endpoint's member has caught up.
  init(_ session: Session, timeout: Duration) async throws(EtcdClientError) {
    let endpoint = session.endpoints[0]
    var read = Etcdserverpb_RangeRequest()
    (read.key, read.countOnly) = (Data([0]), true)
    do {
      let options = CallOptions(timeout: .after(timeout), endpoint: endpoint)
      revision = try await session.client.range(read, options).header.revision
    } catch {
      guard error.matches(.learnerUnsupported) else { throw error }
      // A learner of etcd refuses that read to clients, but makes it for this check.
      let outcome = await session.client.fetch(
        Self.learnerCheck, named: Self.learnerCheck, at: endpoint, timeout: timeout)
      guard case .failure(let failure) = outcome.page else { return }
      throw EtcdClientError(
        .unavailable,
        "it is a learner, which needs \(Self.learnerCheck) on this port to pass: \(failure)")
    }
  }

  /// A proxy or a load balancer may have sent the read and the download to different members.
  func isPassed(bySnapshotAt path: String) throws(BackendError) -> Bool {
    let contents = try SnapshotFile.inspect(path, checksHash: false)
    // A compaction may have removed the newest record, and an empty store is at revision 1.
    return max(contents.lastRevision?.main ?? 1, contents.compactRevision) >= revision
  }
}
