extension FlagTable {
  static let autopilot: [FlagSpec] = [
    FlagSpec(
      "membership", .choice(["manual", "auto"]), default: "manual",
      "With 'auto', a member that is new or has lost its data joins the cluster by itself. Give "
        + "all members the same value."),
    FlagSpec(
      "leaving-members", .words,
      "Names of members that are to leave the cluster. Requires --membership=auto."),
    FlagSpec(
      "leader-priority", .unsigned32, default: "1",
      "Leadership moves to the healthy voter with the highest priority. A member with priority 0 "
        + "gives it away at once."),
    FlagSpec(
      "permanent-learner", .bool,
      "Marks this learner as one that is not meant to be promoted, and makes it measure its lag. "
        + "It has no effect on a voter."),
    FlagSpec(
      "serving-learner", .bool,
      "Makes this learner serve clients as a follower does. It implies --permanent-learner, and "
        + "has no effect on a voter."),
  ]
}
