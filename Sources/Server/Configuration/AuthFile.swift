public import ApusBase
import ApusYAML

/// The users and roles of `--auth-file`: docs/operate/authentication.md#users-and-roles-from-a-file.
public struct AuthFile: Sendable {
  public struct User: Sendable {
    public let name: String
    /// Nil if the user logs in only by certificate.
    public let password: String?
    public let roles: [String]
  }

  public struct Role: Sendable {
    public let name: String
    public let permissions: [Permission]
  }

  public struct Permission: Sendable {
    public enum Access: String, Sendable {
      case read, write, readwrite
    }

    public let access: Access
    public let key: Bytes
    /// Empty for a single key.
    public let rangeEnd: Bytes
  }

  /// The name of the administrator, and of the built-in role that may do everything.
  private static let root = "root"

  public let users: [User]
  public let roles: [Role]

  /// Reads the file and the password files that it names.
  public init(
    path: String, readFile: (String) throws -> String = ProcessEnvironment.readFile
  ) throws(ConfigurationError) {
    do {
      let document = try YAMLDocument.root(of: readFile(path))
      try document?.checkKeys(["users", "roles"])
      let roles = try document?.entries("roles", Self.role) ?? []
      let known = [Self.root] + roles.map(\.name)
      users = try document?.entries("users") { try Self.user($0, known, readFile) } ?? []
      self.roles = roles
    } catch let error as YAMLError {
      throw ConfigurationError("--auth-file: \(path): line \(error.line): \(error.text)")
    } catch let error as Mistake {
      throw ConfigurationError("--auth-file: \(path): line \(error.line): \(error.problem)")
    } catch {
      throw ConfigurationError("--auth-file: \(error)")
    }
    guard users.contains(where: { $0.name == Self.root && $0.roles.contains(Self.root) }) else {
      throw ConfigurationError(
        "--auth-file: \(path): authentication needs the user root with the role root; add it "
          + "under `users`")
    }
  }

  private static func role(_ node: YAMLNode) throws -> Role {
    try node.checkKeys(["name", "permissions"])
    let name = try node.requiredText("name")
    guard name != root else {
      throw Mistake(node, "the role root is built in; remove it from `roles`")
    }
    var permissions: [Permission] = []
    for item in try node.list("permissions") {
      let new = try permission(item)
      guard !permissions.contains(where: { $0.key == new.key && $0.rangeEnd == new.rangeEnd })
      else { throw Mistake(item, "the role already has a permission for these keys") }
      permissions.append(new)
    }
    return Role(name: name, permissions: permissions)
  }

  private static func permission(_ node: YAMLNode) throws -> Permission {
    try node.checkKeys(["access", "key", "prefix"])
    guard let access = Permission.Access(rawValue: try node.requiredText("access").lowercased())
    else { throw Mistake(node, "`access` must be read, write or readwrite") }
    guard (node["key"] == nil) != (node["prefix"] == nil) else {
      throw Mistake(node, "a permission needs either `key` or `prefix`")
    }
    guard let prefix = node["prefix"] else {
      return Permission(access: access, key: Bytes(try node.requiredText("key").utf8), rangeEnd: [])
    }
    // A forgotten value must not grant access to all keys, as the empty prefix does.
    guard !prefix.isNull, let text = prefix.text else {
      throw Mistake(prefix, "`prefix` needs a text; write \"\" for all keys")
    }
    let key = Bytes(text.utf8)
    return Permission(access: access, key: key.isEmpty ? [0] : key, rangeEnd: key.prefixEnd)
  }

  private static func user(
    _ node: YAMLNode, _ knownRoles: [String], _ readFile: (String) throws -> String
  ) throws -> User {
    try node.checkKeys(["name", "password-file", "roles"])
    let roles = try node.list("roles").map { role in
      guard let name = role.text, knownRoles.contains(where: { $0.utf8.elementsEqual(name.utf8) })
      else { throw Mistake(role, "this role is not defined under `roles`") }
      return name
    }
    let password = try node["password-file"].map { _ in
      try Self.password(in: node.requiredText("password-file"), readFile)
    }
    return User(name: try node.requiredText("name"), password: password, roles: roles)
  }

  /// Editors and `echo` add a line end, which is not part of the password.
  private static func password(
    in path: String, _ readFile: (String) throws -> String
  ) throws -> String {
    var password = try readFile(path)
    while password.last == "\n" || password.last == "\r\n" { password.removeLast() }
    guard !password.isEmpty else { throw ConfigurationError("the password in \(path) is empty") }
    return password
  }
}

private struct Mistake: Error {
  let line: Int
  let problem: String

  init(_ node: YAMLNode, _ problem: String) {
    line = node.line
    self.problem = problem
  }
}

extension YAMLNode {
  fileprivate var isNull: Bool { scalar?.meaning == .null }

  fileprivate func checkKeys(_ known: [String]) throws {
    let expected = "the keys " + known.map { "`\($0)`" }.joined(separator: ", ")
    guard let mapping else { throw Mistake(self, "expected a mapping with \(expected)") }
    for (key, _) in mapping where !known.contains(key.text ?? "") {
      throw Mistake(key, "unknown key; expected one of \(expected)")
    }
  }

  fileprivate func requiredText(_ key: String) throws -> String {
    guard let node = self[key], !node.isNull, let text = node.text, !text.isEmpty else {
      throw Mistake(self[key] ?? self, "`\(key)` needs a text")
    }
    return text
  }

  /// Empty if the key is missing or has no value.
  fileprivate func list(_ key: String) throws -> [YAMLNode] {
    guard let node = self[key], !node.isNull else { return [] }
    guard let items = node.sequence else { throw Mistake(node, "`\(key)` must be a list") }
    return items
  }

  /// A list whose items have distinct names.
  fileprivate func entries<Entry>(
    _ key: String, _ read: (YAMLNode) throws -> Entry
  ) throws -> [Entry] {
    var names: Set<Bytes> = []
    return try list(key).map { node in
      let entry = try read(node)
      guard names.insert(Bytes(try node.requiredText("name").utf8)).inserted else {
        throw Mistake(node, "this name occurs twice under `\(key)`")
      }
      return entry
    }
  }
}
