import ApusConfiguration

/// What a registry of v3 discovery holds for one token. Founders that run etcd read the same keys,
/// and must arrive at the same members.
struct Registrations {
  struct Entry {
    let key: String
    let value: String
    let createRevision: Int64
  }

  let size: Int
  /// The earliest registrations, at most `size` of them.
  let founders: [Entry]

  /// - Parameter size: the value of the size key; nil if there is none.
  /// - Throws: ``ConfigurationError`` that begins with etcd's words.
  init(_ keys: RegistryKeys, size text: String?, entries: [Entry]) throws(ConfigurationError) {
    let advice = "put the number of founders at \(keys.size) in the registry"
    guard let text else {
      let warning =
        "members have registered under this token before. If their cluster has ever run, do not "
        + "found it again, but replace this member or restore a backup. Otherwise "
      throw ConfigurationError(
        "discovery: size key not found; \(entries.isEmpty ? "" : warning)\(advice)")
    }
    guard let size = Int(text), size > 0 else {
      throw ConfigurationError("discovery: size key is bad; \(advice)")
    }
    self.size = size
    // etcd gives no place to a value that is not a pair.
    let valid = entries.filter { $0.value.contains("=") }
    founders = Array(valid.sorted { $0.createRevision < $1.createRevision }.prefix(size))
  }

  var isComplete: Bool { founders.count == size }

  func hasFounder(at key: String) -> Bool { founders.contains { $0.key == key } }

  /// - Throws: ``ConfigurationError`` if the founders could not agree on their IDs.
  func members() throws(ConfigurationError) -> [MemberConfiguration.InitialMember] {
    var members: [MemberConfiguration.InitialMember] = []
    for entry in founders {
      let text = entry.value.trimmingPrefix(while: \.isWhitespace).prefix { !$0.isNewline }
      guard let listed = try? MemberConfiguration.InitialMember.parseList(String(text)) else {
        throw ConfigurationError(
          "discovery: invalid peer URL in \(entry.key); delete that key in the registry")
      }
      if let twin = listed.first(where: { new in members.contains { $0.name == new.name } }) {
        throw ConfigurationError(
          "discovery: two founders have the name \(twin.name); give each member its own --name, or "
            + "delete the key of one that has moved")
      }
      members += listed
    }
    return members
  }
}

/// etcd's layout of the keys of one token.
struct RegistryKeys {
  private let folder: String

  /// etcd joins the parts as a path, which drops a token's surplus slashes.
  init(token: String) {
    folder = "/" + "_etcd/registry/\(token)".split(separator: "/").joined(separator: "/")
  }

  var size: String { folder + "/_config/size" }
  var members: String { folder + "/members" }

  func member(_ id: UInt64) -> String { members + "/" + String(id, radix: 16) }
}
