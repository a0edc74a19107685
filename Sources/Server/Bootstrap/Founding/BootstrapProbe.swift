import ApusBase
import ApusConfiguration
import ApusDataDirectory
import ApusObservability
import ApusPeerTransport
import FoundationEssentials

/// Queries the other members of a new cluster to find out whether this member has run before.
///
/// A member that restarts under its old ID after losing its data could vote twice in one term. The
/// other members' member lists reveal an earlier run, also if they are etcd.
struct BootstrapProbe {
  private static let timeout: Duration = .seconds(1)

  let log: EtcdLogger
  let dialing: PeerDialer

  /// - Throws: `StorageError` if a running member knows this one's client addresses already.
  func refuseSecondLife(of identities: InitialIdentities) throws {
    let urls = identities.members.filter { $0.id != identities.localID }.flatMap(\.peerURLs)
    guard !urls.isEmpty else { return }
    let pages = urls.map { PeerPages.Page(url: $0, target: "/members") }
    for answer in try PeerPages.get(
      pages, dialing: dialing, timeout: Self.timeout)
    {
      if let body = answer?.body, Self.knows(identities.localID, in: body) {
        throw StorageError(Self.secondLife(of: identities.localID))
      }
    }
  }

  /// Whether a member list has client URLs for `member`. A member publishes them before it serves,
  /// so they prove an earlier run.
  static func knows(_ member: MemberID, in body: Bytes) -> Bool {
    struct Listed: Decodable {
      var id: UInt64
      var clientURLs: [String]?
    }
    let listed = (try? JSONDecoder().decode([Listed].self, from: Data(body))) ?? []
    return listed.contains { $0.id == member && $0.clientURLs?.isEmpty == false }
  }

  static func secondLife(of member: MemberID) -> String {
    "member \(member.hex) has already been bootstrapped: the running cluster knows it, but its data "
      + "directory is empty or freshly restored. Put its data back, or replace it (member remove, member "
      + "add). To restore a snapshot, stop all members first and restore it for each"
  }
}
