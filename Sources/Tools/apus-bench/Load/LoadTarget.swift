// Where a load goes, and what its connections show of themselves.

import ApusActors
import ApusTLS
import EtcdAPI
import EtcdClient

/// The servers of a load.
struct LoadTarget: Sendable {
  var endpoints: [Endpoint]
  /// Nil for plain connections.
  var tls: TLSContextSource?
  /// Goes with every call; nil if nobody has logged in.
  var token: String?

  /// The servers for connections of one loop.
  func servers() -> [LoadServer] {
    let scratch = TLSScratch()
    return endpoints.map { endpoint in
      let dialer = tls.map {
        TLSDialer(source: $0, serverName: endpoint.serverName, scratch: scratch)
      }
      return LoadServer(endpoint: endpoint, security: dialer, token: token)
    }
  }
}

/// What stands on the command line about servers, before any of them was asked.
struct LoadAccess {
  var endpoints: [Endpoint]
  var tls: TLSContextSource?
  var user: (name: String, password: String)?

  /// Logs in, and looks for the leader if the load is for it alone.
  func open(leaderOnly: Bool) async throws -> LoadTarget {
    var target = LoadTarget(endpoints: endpoints, tls: tls)
    guard leaderOnly || user != nil else { return target }
    let client = try client()
    defer { client.close() }
    target.token = try await token(client)
    if leaderOnly { target.endpoints = [try await leader(client)] }
    return target
  }

  /// For what comes before and after a load. The caller closes it.
  func client() throws -> EtcdClient {
    var options = EtcdClient.Configuration()
    // Like etcd's Go client, it stays with a slow member. Moving watches would change the load.
    options.healthCheckInterval = nil
    options.tls = tls.map { EtcdClient.TLS($0) }
    if let user { options.credentials = .password(user: user.name, password: user.password) }
    return try EtcdClient(endpoints: endpoints, configuration: options)
  }

  /// Nil also if the servers do not ask for users.
  private func token(_ client: EtcdClient) async throws -> String? {
    guard let user else { return nil }
    do {
      return try await client.authenticate(user: user.name, password: user.password).token
    } catch {
      guard error.matches(.authNotEnabled) else { throw error }
      return nil
    }
  }

  private func leader(_ client: EtcdClient) async throws -> Endpoint {
    for endpoint in endpoints {
      let status = try await client.status(endpoint: endpoint)
      if status.leader != 0, status.leader == status.header.memberID { return endpoint }
    }
    let names = endpoints.map(\.description).joined(separator: ",")
    throw LoadError(description: "none of \(names) is the leader")
  }
}
