/// A call that older etcd releases serve without checking permissions, and on which some clients
/// rely. The raw values are those of `--auth-legacy-calls`.
public enum LegacyCall: String, CaseIterable, Sendable {
  /// Listing the members without a login.
  case memberList = "member-list"
  /// Compacting without the root role.
  case compact
}
