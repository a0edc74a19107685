import ApusActors
import ApusBase
package import ApusConfiguration
package import ApusObservability
package import ApusPeerTransport

/// Finds the members of the cluster to found or join: in the flags, in DNS, or in a registry. It
/// blocks, and is used only by a member without a Raft log or without its member list.
package struct InitialClusterSource: Sendable {
  let configuration: MemberConfiguration
  let log: EtcdLogger

  package init(configuration: MemberConfiguration, log: EtcdLogger) {
    self.configuration = configuration
    self.log = log
  }

  /// The configuration with all members of a running cluster in it.
  /// - Throws: ``ConfigurationError`` in etcd's words.
  func expected() throws(ConfigurationError) -> MemberConfiguration {
    guard configuration.registry == nil else {
      throw ConfigurationError(
        "v3 discovery only founds clusters; to join one, replace the --discovery-* flags with the "
          + "--initial-cluster that member add prints")
    }
    guard let domain = configuration.serviceDomain else { return configuration }
    var configuration = configuration
    configuration.initialCluster = try ServiceDiscovery(
      name: configuration.name, domain: domain, advertised: configuration.advertisePeerURLs,
      log: log, services: BlockingResolver.services, address: BlockingResolver.address(of:)
    ).find()
    return configuration
  }

  /// Where a member that has lost its member list may find its cluster.
  package func peerURLs(dialing: PeerDialer) throws -> [String] {
    let members =
      try configuration.registry.map { registry in
        try LoopRuntime.run(dialing: dialing, log: log) {
          try await RegistryDiscovery(registry, for: configuration, runtime: $0).registered()
        }
      } ?? expected().initialCluster
    return members.filter { $0.name != configuration.name }.flatMap(\.peerURLs).map(\.description)
  }

  /// The members of a new cluster with their ids.
  /// - Throws: ``ConfigurationError`` in etcd's words.
  func newCluster(_ runtime: any ProtocolRuntime) async throws -> InitialIdentities {
    try await founding(runtime).bootstrapNewCluster(resolve: HostResolution(log: log).resolve)
  }

  private func founding(_ runtime: any ProtocolRuntime) async throws -> MemberConfiguration {
    guard let registry = configuration.registry else { return try expected() }
    var discovery = try RegistryDiscovery(registry, for: configuration, runtime: runtime)
    var configuration = configuration
    configuration.initialCluster = try await discovery.find()
    return configuration
  }
}
