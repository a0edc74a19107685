/// What Autopilot is waiting for. The raw values are labels of `apus_autopilot_waiting`.
public enum Obstacle: String, Codable, CaseIterable, Sendable {
  case founders
  case foundersDiffer = "founders_differ"
  case cluster
  case backupHistory = "backup_history"
  case backupTarget = "backup_target"
  case quorum
  case twoClusters = "two_clusters"
  case manualLeader = "manual_leader"
  case admission
  case notAllowed = "not_allowed"
  case otherToken = "other_token"
  case removed
  case nameInUse = "name_in_use"
  case unreachable
  case learnerLimit = "learner_limit"
  case unhealthy
  case lastVoter = "last_voter"
  case catchUp = "catch_up"
  case left
  case unusableData = "unusable_data"
  case otherHistory = "other_history"
  case unproven
  case noSpace = "no_space"
  case repairAttempts = "repair_attempts"

  /// Whether this is a normal step, which needs nobody's attention.
  public var isRoutine: Bool { [.founders, .admission, .catchUp, .left].contains(self) }

  /// What it means, and what an operator can do.
  public var explanation: String {
    switch self {
    case .founders:
      "the cluster is founded when every member of --initial-cluster is running and reachable"
    case .foundersDiffer:
      "the founders have different values of --initial-cluster or --initial-cluster-token; start "
        + "all of them with the same values"
    case .cluster:
      "a cluster has existed before, or --initial-cluster-state says so, and none of its members "
        + "responds. Start a member that has data. If all data is lost, restore a backup "
        + "into a new data directory for one member; the waiting members then join it"
    case .backupHistory:
      "the target of --backup-to holds this cluster's history, so an empty cluster is not founded in "
        + "its place. Start the members that have data, or else restore the backup "
        + "(docs/operate/point-in-time-restore.md). To begin without that data, give all members a "
        + "new --initial-cluster-token"
    case .backupTarget:
      "no cluster is founded until the target of --backup-to can be listed, because it may hold "
        + "this cluster's data. Make it reachable, or found a new cluster without --backup-to"
    case .quorum:
      "the cluster has no leader, so its membership cannot change. Start the members that still "
        + "have data. If a majority has lost its data for good, start the most recent survivor "
        + "once with --force-new-cluster, or restore a backup; the waiting members then join it"
    case .twoClusters:
      "members of different clusters respond; correct --initial-cluster, or stop the members that "
        + "do not belong to this cluster"
    case .manualLeader:
      "the leader does not run with --membership=auto. Move the leadership to a member that does "
        + "(move-leader, or --leader-priority), or change the membership by hand"
    case .admission: "the leader is about to change the membership"
    case .notAllowed:
      "without peer certificates, a member may join only if its name and peer URLs are in the "
        + "--initial-cluster of a running member. Restart one with the longer list, or run member add"
    case .otherToken:
      "the member's --initial-cluster-token differs from the leader's; if it belongs to this "
        + "cluster, start it with the same token"
    case .removed:
      "the member was removed with member remove and stays out; run member add to let it join again"
    case .nameInUse:
      "another member has the same name or shares a peer URL. It is replaced if it stays down for "
        + "30 election timeouts; to keep it, stop this process and give it another name"
    case .unreachable:
      "the leader cannot reach the member at its peer URL; check DNS, firewalls and certificates"
    case .learnerLimit:
      "the cluster has as many learners as --max-learners allows, or one beside etcd. A future "
        + "voter may exceed that limit only while all members are up and run Apus; start them, or "
        + "promote or remove a learner"
    case .unhealthy:
      "the change would leave too few healthy voters for a quorum; start the members that are down"
    case .lastVoter:
      "the last voter cannot leave the cluster; remove its name from --leaving-members"
    case .unusableData:
      "the member cannot run on its files, and no cluster can replace them now. If a volume is not "
        + "mounted, mount it; the member then continues by itself. Otherwise start the other members. "
        + "If none has intact data, \"apusutl salvage\" saves what these files hold"
    case .otherHistory:
      "the leader lacks entries that this member holds, as after --force-new-cluster or a restore on "
        + "another member. These files may be their only copy, so the member does not join. See "
        + "docs/operate/disaster-recovery.md#members-have-different-histories"
    case .unproven:
      "the leader has not shown that it holds everything that this member has committed. If this lasts, "
        + "replace this member by hand (member remove, member add)"
    case .noSpace:
      "the disk has no space for a new copy of the data beside the old files. Free twice the store's "
        + "size plus 64 MiB, or move the directory \"member\" to another disk"
    case .repairAttempts:
      "the member has used up its --repair-attempts for this hour; check its disk and memory"
    case .catchUp: "a new member is promoted when it has caught up with the leader"
    case .left: "the member has left the cluster, as --leaving-members asks, and can be stopped"
    }
  }
}
