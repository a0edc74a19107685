public import ApusBase
import ApusCompatibility
public import ApusStorage
import FoundationEssentials
public import RaftActor

extension SnapshotOverrides {
  /// Raft's voters and learners, as etcd writes them.
  public mutating func setConfState(_ state: ConfState) {
    set(.meta, BackendKey.confState, state.storedJSON)
  }

  /// Makes the file usable by etcd 3.4 and later. Each release accepts storage versions up to its
  /// own, and since 3.4.32 none below 3.5. The cluster version is removed by default, because it
  /// would exclude older members. The oldest release goes with it, or else it would rule in its place.
  public mutating func setPortableVersion(keepsClusterVersion: Bool = false) {
    set(.meta, BackendKey.storageVersion, Bytes(Release.oldestWayBack.description.utf8))
    // An etcd that starts on this file would never delete the key.
    remove(.cluster, BackendKey.etcdSkipsLogins)
    guard !keepsClusterVersion else { return }
    remove(.cluster, BackendKey.clusterVersion)
    remove(.cluster, BackendKey.downgrade)
    remove(.cluster, BackendKey.oldestRelease)
  }
}

extension ConfState {
  public init?(storedJSON: Bytes) {
    struct Stored: Decodable { let voters, learners: [MemberID]? }
    guard let stored = try? JSONDecoder().decode(Stored.self, from: Data(storedJSON)) else {
      return nil
    }
    self.init(voters: stored.voters ?? [], learners: stored.learners ?? [])
  }

  /// The value of ``BackendKey/confState``.
  var storedJSON: Bytes {
    let voters = voters.map(String.init).joined(separator: ",")
    let learners = learners.map(String.init).joined(separator: ",")
    let more = learners.isEmpty ? "" : ",\"learners\":[\(learners)]"
    return Bytes("{\"voters\":[\(voters)]\(more),\"auto_leave\":false}".utf8)
  }
}
