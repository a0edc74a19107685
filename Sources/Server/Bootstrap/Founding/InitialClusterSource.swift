import ApusActors
import ApusBase
package import ApusConfiguration
package import ApusObservability

/// Finds the members of the cluster to found or join, from the flags or by DNS discovery. It
/// blocks, and is used only by a member without a Raft log.
package struct InitialClusterSource: Sendable {
  let configuration: MemberConfiguration
  let log: EtcdLogger

  package init(configuration: MemberConfiguration, log: EtcdLogger) {
    self.configuration = configuration
    self.log = log
  }

  /// The configuration with all members of the cluster in it.
  /// - Throws: ``ConfigurationError`` in etcd's words.
  package func expected() throws(ConfigurationError) -> MemberConfiguration {
    guard let domain = configuration.serviceDomain else { return configuration }
    var configuration = configuration
    configuration.initialCluster = try ServiceDiscovery(
      name: configuration.name, domain: domain, advertised: configuration.advertisePeerURLs,
      log: log, services: BlockingResolver.services, address: BlockingResolver.address(of:)
    ).find()
    return configuration
  }

  /// The members of a new cluster with their ids.
  /// - Throws: ``ConfigurationError`` in etcd's words.
  func newCluster() throws(ConfigurationError) -> InitialIdentities {
    try expected().bootstrapNewCluster(resolve: HostResolution(log: log).resolve)
  }
}
