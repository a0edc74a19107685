import ApusBase
import ApusObservability
import EtcdAPI
import EtcdClient
import FoundationEssentials
import SwiftProtobuf
import Synchronization

/// The member list that clients get: this proxy, or all that have registered under a prefix. The
/// keys have the form that etcd's proxies use, so the two kinds list each other. Any thread.
final class ProxyRegistry: Sendable {
  private static let refreshInterval: Duration = .seconds(1)

  private let address: String
  private let hostName: String
  private let log: EtcdLogger
  private let registered = Mutex<[Etcdserverpb_Member]>([])

  init(address: String, log: EtcdLogger) {
    self.address = address
    self.log = log
    hostName = ProcessInfo.processInfo.hostName
  }

  /// The encoded response to `MemberList`.
  var memberList: [UInt8] {
    var response = Etcdserverpb_MemberListResponse()
    response.header = Etcdserverpb_ResponseHeader()
    response.members = registered.withLock { $0 }
    if response.members.isEmpty { response.members = [Self.member(hostName, at: address)] }
    return (try? response.serializedBytes()) ?? []
  }

  /// Keeps this proxy registered, and the list current, until the task is cancelled.
  func register(with client: EtcdClient, prefix: String, ttl: Duration) async {
    let metadata: JSONValue = ["name": .string(hostName)]
    let entry: JSONValue = [
      "Op": .int(0), "Addr": .string(address), "Metadata": .string(metadata.goText),
    ]
    var lastFailure = ""
    while !Task.isCancelled {
      do {
        try await client.withLease(ttl: ttl) { lease in
          try await client.put("\(prefix)/\(address)", entry.goText, lease: lease)
          log.info("registered session with lease", ("addr", address), ("lease-ttl", ttl))
          lastFailure = ""
          while true {
            await refresh(from: client, prefix: prefix)
            try await Task.sleep(for: Self.refreshInterval)
          }
        }
      } catch {
        if !Task.isCancelled, exchange(&lastFailure, with: "\(error)") != "\(error)" {
          log.warn("cannot register the proxy; retrying", ("error", "\(error)"))
        }
        try? await Task.sleep(for: Self.refreshInterval)
      }
    }
  }

  /// The last list stays in use while no member answers.
  private func refresh(from client: EtcdClient, prefix: String) async {
    guard let entries = try? await client.get(.prefix(prefix + "/")) else { return }
    let members = entries.compactMap { entry -> Etcdserverpb_Member? in
      guard let json = JSONValue(parsing: entry.value.string), let address = json["Addr"]?.text
      else { return nil }
      let metadata = json["Metadata"]?.text.flatMap { JSONValue(parsing: $0) }
      return Self.member(metadata?["name"]?.text ?? "", at: address)
    }
    registered.withLock { $0 = members }
  }

  private static func member(_ name: String, at address: String) -> Etcdserverpb_Member {
    var member = Etcdserverpb_Member()
    (member.name, member.clientUrls) = (name, [address])
    return member
  }
}
