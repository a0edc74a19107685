import ApusAutopilot
import ApusBase
import ApusConfiguration
package import ApusDataDirectory
import ApusObservability
import StoreActor

/// The first start in an empty directory.
extension StorageLoader {
  /// Founds or joins the cluster that the flags describe, in manual mode.
  package func create(in directory: DataDirectory) throws -> MemberStorage {
    if configuration.initialClusterState == .existing {
      let probe = ExistingClusterProbe(
        configuration: try initialCluster.expected(), log: log, dialing: dialing)
      return try join(try probe.find(), in: directory)
    }
    let identities = try initialCluster.newCluster()
    try BootstrapProbe(log: log, dialing: dialing).refuseSecondLife(of: identities)
    return try bootstrap(identities, in: directory)
  }

  /// Founds or joins the cluster to which an ``AutomaticStart`` was admitted.
  package func create(for admission: AutomaticStart.Admission) throws -> MemberStorage {
    let (view, directory) = (admission.view, try prepare())
    guard directory.isEmpty else {
      throw StorageError(
        "data was put into \(directory.layout.path) while the member was joining; start the member "
          + "again to use that data")
    }
    if admission.isFounder { return try bootstrap(try admission.founders(), in: directory) }
    var cluster = ExistingCluster(
      id: view.cluster, local: admission.id, members: view.members.map(\.record))
    cluster.oldestRelease = try ExistingClusterProbe(
      configuration: configuration, log: log, dialing: dialing
    ).oldestRelease(of: cluster, timeout: AutopilotSettings(configuration).pollTimeout)
    return try join(cluster, in: directory)
  }
}
