package import ApusAutopilot
package import ApusConfiguration

extension AutopilotSettings {
  package init(_ configuration: MemberConfiguration) {
    self.init(
      address: MemberAddress(
        name: configuration.name, peerURLs: configuration.advertisePeerURLs.map(\.description)),
      listed: configuration.initialCluster.map {
        MemberAddress(name: $0.name, peerURLs: $0.peerURLs.map(\.description))
      })
    clusterToken = configuration.initialClusterToken
    isAutomatic = configuration.membership == .auto
    mayFound = configuration.initialClusterState == .new
    leaving = configuration.leavingMembers
    // Without a CA of the cluster's own, any publicly issued certificate would be accepted.
    verifiesPeers =
      !configuration.peerSecurity.trustedCAFile.isEmpty && !configuration.peerSecurity.isAutomatic
      && configuration.listenPeerURLs.allSatisfy(\.usesTLS)
    maxLearners = configuration.maxLearners
    isPermanentLearner = configuration.isPermanentLearner
    priority = configuration.leaderPriority
    handsOver = configuration.leaderHandover
    electionTicks = configuration.electionTicks
    electionTimeout = configuration.electionTimeout
  }
}
