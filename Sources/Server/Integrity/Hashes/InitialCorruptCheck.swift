import ApusBase
import ApusDataDirectory
import ApusObservability
package import ApusPeerTransport
package import RaftActor
package import StoreActor

/// Compares a restarted member's data with its peers' before it takes part again
/// (feature gate `InitialCorruptCheck`).
package enum InitialCorruptCheck {
  /// Peers that do not respond, or hold other revisions, are passed over.
  ///
  /// - Parameter hash: the member's own at its newest revision.
  /// - Throws: `StorageError` if a peer holds other data.
  package static func run(
    _ hash: KeyValueHash, of owner: WALMetadata, peers: [PeerMember], timeout: Duration,
    _ runtime: any ProtocolRuntime
  ) async throws {
    let (member, log) = (owner.nodeID, runtime.log)
    log.info("starting initial corruption check", ("local-member-id", member.hex))
    let differing: [String] = try await peers.filter { $0.id != member }.concurrentCompactMap {
      let name = ("remote-peer-id", $0.id.hex)
      switch try await runtime.hash(
        of: $0.urls.first ?? "", at: hash.revision, isComputed: true, asker: owner,
        timeout: timeout)
      {
      case .behind: log.warn("cannot fetch hash from slow remote peer", name)
      case .compacted: log.warn("cannot fetch hash from remote peer; local member is behind", name)
      case .unreachable(let reason): log.warn("failed hash kv request", name, ("error", reason))
      case .hash(let theirs) where theirs.hash.hash != hash.hash:
        let isComparable = theirs.hash.compactRevision == hash.compactRevision
        log.warn(
          "found different \(isComparable ? "hash" : "compact revision") values from remote peer",
          name, ("local-member-revision", hash.revision), ("local-member-hash", hash.hash),
          ("local-member-compact-revision", hash.compactRevision),
          ("remote-peer-hash", theirs.hash.hash),
          ("remote-peer-compact-revision", theirs.hash.compactRevision))
        if isComparable { return $0.id.hex }
      case .hash: break
      }
      return nil
    }
    guard differing.isEmpty else {
      let error = "\(member.hex) found data inconsistency with peers"
      log.error("checkInitialHashKV failed", ("error", error))
      throw StorageError(
        "\(error) (\(differing.joined(separator: ", "))). The data of one of them is "
          + "damaged: compare with a third member, and replace the one that stands alone")
    }
    log.info("initial corruption checking passed; no corruption", ("local-member-id", member.hex))
  }
}
