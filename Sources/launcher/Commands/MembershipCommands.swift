// launcher add, remove, replace

import ArgumentParser

struct AddCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "add",
    abstract: "Add a member to the running cluster, and start it.",
    discussion: """
      Adds the member to the cluster as a learner, starts it with an empty data directory, and \
      promotes it to a voter once it has caught up. If cluster.conf already lists the member, its \
      URLs are taken from there. Otherwise it gets the URLs given here, or the next free ports, \
      and is added to the file.

      Examples:

        launcher add m4
        launcher add m4 --client-url http://127.0.0.1:14379 --peer-url http://127.0.0.1:14380
        launcher add m4 --learner       # do not promote it
        launcher add m4 --user root:secret
      """)

  @Argument(help: "The new member's name.")
  var member: String

  @Option(name: .long, help: "URL on which the member serves clients.")
  var clientURL: String?

  @Option(name: .long, help: "URL on which the member serves its peers.")
  var peerURL: String?

  @Flag(name: .long, help: "Keep the member a learner instead of promoting it.")
  var learner = false

  @OptionGroup var user: UserOption
  @OptionGroup var cluster: ClusterOption

  func run() throws {
    try perform(
      ControlRequest(
        .add, members: [member], clientURL: clientURL, peerURL: peerURL, isLearner: learner,
        user: try user.named()),
      cluster.load())
  }
}

struct RemoveCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "remove",
    abstract: "Remove a member from the running cluster, and stop it.",
    discussion: """
      Removes the member from the cluster, then stops its process and removes it from \
      cluster.conf. Its data is kept as <data-dir>/<name>.removed.

      Examples:

        launcher remove m4
        ETCDCTL_USER=root:secret launcher remove m4
      """)

  @Argument(help: "The member's name.")
  var member: String

  @OptionGroup var user: UserOption
  @OptionGroup var cluster: ClusterOption

  func run() throws {
    try perform(ControlRequest(.remove, members: [member], user: try user.named()), cluster.load())
  }
}

struct ReplaceCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "replace",
    abstract: "Remove a member, running or not, and add it again with an empty data directory.",
    discussion: """
      Use this when a member's data is lost or damaged. The member rejoins with the same name and \
      URLs and a new ID, and receives all data from the leader.

      Examples:

        launcher replace m2
      """)

  @Argument(help: "The member's name.")
  var member: String

  @OptionGroup var user: UserOption
  @OptionGroup var cluster: ClusterOption

  func run() throws {
    try perform(ControlRequest(.replace, members: [member], user: try user.named()), cluster.load())
  }
}
