import ApusConfiguration
import ApusObservability
import StoreActor

extension SetupMetrics {
  /// Sets the series of `apus_setting`.
  func report(_ flags: MemberConfiguration) {
    settings.series("max_learners").set(flags.maxLearners)
    settings.series("lease_ttl_min_seconds")
      .set(Lessor.ttlMin(electionTimeout: flags.electionTimeout))
    settings.series("permanent_learner").set(flags.isPermanentLearner)
    settings.series("space_policy_auto").set(flags.makesRoom)
    settings.series("backup_encryption").set(flags.backup?.keyFile != nil)
    settings.series("mutual_tls").set(
      flags.clientSecurity.verifiesClients && flags.peerSecurity.verifiesClients
        && (flags.listenClientURLs + flags.listenPeerURLs).allSatisfy(\.usesTLS))
  }
}
