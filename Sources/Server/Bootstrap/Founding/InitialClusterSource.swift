import ApusActors
import ApusBase
package import ApusConfiguration
package import ApusObservability

/// Who belongs to the cluster that this member makes or joins: what the flags say, or DNS where they
/// leave it to that. Blocks; only for a member without a log.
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
