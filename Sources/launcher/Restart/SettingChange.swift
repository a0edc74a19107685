import ApusBase
import ApusConfiguration

/// One setting of a member that an edit of cluster.conf has changed.
struct SettingChange: Equatable, CustomStringConvertible {
  let name: String
  /// Nil if the file did not set it.
  let old: String?
  /// Nil if the file no longer sets it.
  let new: String?

  /// Sorted by name. A line that has only moved is no change.
  static func all(from old: MemberPlan, to new: MemberPlan) -> [SettingChange] {
    let (before, after) = (settings(of: old), settings(of: new))
    return Set(before.keys).union(after.keys).sorted()
      .map { SettingChange(name: $0, old: before[$0], new: after[$0]) }
      .filter { $0.old != $0.new }
  }

  private static func settings(of plan: MemberPlan) -> [String: String] {
    var settings = ["client-url": plan.clientURL.description]
    for flag in plan.flags { settings[flag.name] = flag.value }
    return settings
  }

  /// What to do instead, if the new value would take members out of the cluster. The launcher would
  /// go on running them, and counting them for the quorum.
  var refusal: String? {
    guard let new else { return nil }
    switch name {
    case "force-new-cluster" where (try? GoNumber.bool(new)) != false:
      return
        "it would split the cluster. If a majority is lost for good, see \"Recover from a lost "
        + "quorum\" in docs/launcher.md"
    case "leaving-members" where !new.isEmpty:
      return "it would remove members. Use launcher remove instead"
    default: return nil
    }
  }

  var description: String {
    "\(name.printable) changes from \(shown(old)) to \(shown(new))"
  }

  private func shown(_ value: String?) -> String {
    guard let value else { return "the default" }
    let isShown = Secrets.shown(value, of: name) == value
    return isShown ? JSONValue.quoted(value, .terminal) : Secrets.placeholder
  }
}
