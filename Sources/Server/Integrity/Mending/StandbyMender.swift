package import ApusBase
import ApusConfiguration
import ApusPeerTransport
import ApusStorage
import RaftActor
import Synchronization

/// Exchanges single records for a member in standby, when it cannot fetch a peer's whole store.
///
/// The repair thread mends, and the event loop responds to peers that are damaged elsewhere.
package final class StandbyMender: Sendable {
  /// Whose store it is.
  struct Identity: Sendable {
    let owner: WALMetadata
    let lineage: Lineage
    /// Empty if the list is lost; then no peer is served.
    let peers: [MemberID]
  }

  private struct State {
    var store: DamagedStore?
    var identity: Identity?
    /// Nil until the store was read. That is done once, because retries may continue for days.
    var damaged: Set<Revision>?
  }

  private let state = Mutex(State())

  package init() {}

  /// The response to any request on the peer port. It is never 404, which would mean a running etcd.
  package func respond(path: String, body: Bytes) -> (status: Int, body: Bytes) {
    let refusal = (status: 503, body: Bytes("the member is in standby\n".utf8))
    guard path == RepairEndpoint.records, let request = RepairRequest(decoding: body),
      let wanted = request.records
    else { return refusal }
    // The health checks on this thread must not wait while the whole store is read.
    return state.withLockIfAvailable { state -> (status: Int, body: Bytes) in
      guard let store = state.store, let identity = state.identity,
        request.cluster == identity.owner.clusterID, identity.peers.contains(request.member)
      else { return refusal }
      return RecordExchange.response(to: wanted, identity.lineage) {
        try store.copies(of: $0, bytesMax: $1)
      }
    } ?? refusal
  }

  /// Runs one pass, and leaves the store open for the peers. Blocks.
  ///
  /// - Returns: whether it has mended any record. Only a start shows whether that is enough.
  func mend(
    _ directory: String, of identity: Identity, from urls: [EtcdURL], by client: DonorClient
  ) throws -> Bool {
    var pass = MendPass(damaged: open(directory, of: identity), peers: urls)
    while let (url, revisions) = pass.next {
      let request = RecordExchange.request(revisions, from: identity.owner, identity.lineage)
      let page = PeerPages.Page(url: url, target: RepairEndpoint.records, body: request)
      let response = try PeerPages.get([page], dialing: client.dialing, timeout: client.timeout)[0]
      guard let copies = RecordExchange.copies(in: response) else {
        pass.skipPeer()
        continue
      }
      let mended = try state.withLock { state -> [Revision] in
        // After a failed write it is unknown what the file holds, so the store is opened again.
        do { return try state.store?.mend(with: copies) ?? [] } catch {
          state = State()
          throw error
        }
      }
      pass.received(copies.map(\.revision), mended: mended)
    }
    let left = pass.damaged
    state.withLock { $0.damaged = left }
    return pass.mendedCount > 0
  }

  /// Releases the store's files, so that they can be replaced.
  func close() { state.withLock { $0 = State() } }

  /// - Returns: the damaged records; none if the pages are damaged, which only a snapshot repairs.
  private func open(_ directory: String, of identity: Identity) -> Set<Revision> {
    state.withLock { state in
      if let damaged = state.damaged { return damaged }
      state.store = try? DamagedStore(directory: directory)
      state.identity = identity
      return Set((try? state.store?.damagedRevisions()) ?? [])
    }
  }
}
