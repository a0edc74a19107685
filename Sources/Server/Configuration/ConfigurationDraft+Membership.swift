extension ConfigurationDraft {
  /// Why a member cannot start with these values of `--membership` and `--leaving-members`.
  func membershipProblem(_ listed: [MemberConfiguration.InitialMember]) -> String? {
    let leaving = values.words("leaving-members")
    guard values.text("membership") == "auto" else {
      return leaving.isEmpty ? nil : "--leaving-members requires --membership=auto"
    }
    guard !listed.isEmpty else {
      return "--membership=auto needs the members in --initial-cluster, and cannot discover them"
    }
    let urls = listed.flatMap(\.peerURLs)
    guard Set(urls).count == urls.count else { return "--initial-cluster has a duplicate URL" }
    guard listed.contains(where: { !leaving.contains($0.name) }) else {
      return "--leaving-members names all members of --initial-cluster; at least one must stay"
    }
    // Members recognise each other by the text of their URLs, because DNS may not work yet.
    let own = MemberConfiguration.InitialMember(name: name, peerURLs: advertisePeerURLs.sorted())
    let conflict = listed.first {
      $0 != own && ($0.name == name || $0.peerURLs.contains(where: own.peerURLs.contains))
    }
    return conflict.map {
      "--initial-cluster has \($0.text), but --name and --initial-advertise-peer-urls say "
        + "\(own.text); with --membership=auto they must be written identically"
    }
  }
}

extension MemberConfiguration.InitialMember {
  fileprivate var text: String { peerURLs.map { "\(name)=\($0)" }.joined(separator: ",") }
}
