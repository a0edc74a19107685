import ApusBase
import Testing

@testable import ApusConfiguration

struct AuthFileTests {
  private static let root = "users: [{name: root, roles: [root]}]\n"

  private func read(_ text: String, password: String = "") throws(ConfigurationError) -> AuthFile {
    try AuthFile(path: "auth.yaml") { $0 == "auth.yaml" ? text : password }
  }

  @Test(arguments: [" a: b ", " a: b \n", " a: b \r\n"])
  func onlyTheLineEndIsRemovedFromAPassword(contents: String) throws {
    let file = try read(
      "users: [{name: root, roles: [root], password-file: p}]", password: contents)
    #expect(file.users.map(\.password) == [" a: b "])
  }

  @Test func permissionsBecomeKeyRanges() throws {
    let file = try read(
      Self.root + """
        roles:
          - name: app
            permissions:
              - {access: READ, key: 010}
              - {access: write, prefix: /a/}
              - {access: readwrite, prefix: ""}
        """)
    let permissions = file.roles[0].permissions
    #expect(permissions.map(\.access) == [.read, .write, .readwrite])
    #expect(permissions.map(\.key) == [Bytes("010".utf8), Bytes("/a/".utf8), [0]])
    #expect(permissions.map(\.rangeEnd) == [[], Bytes("/a0".utf8), [0]])
  }

  @Test(arguments: [
    ("", "needs the user root"),
    ("users: [{name: root}]", "needs the user root"),
    ("users: root", "must be a list"),
    ("users: [root]", "expected a mapping"),
    ("users: [{name: root, password: secret}]", "unknown key"),
    ("users: [{name: root, roles: [app]}]", "not defined"),
    ("users: [{name: root, password-file: p}]", "is empty"),
    ("users: [{name: root, password-file: }]", "needs a text"),
    ("users:\n- name: a\n- name: a", "line 3: this name occurs twice"),
    ("roles: [{name: root}]", "built in"),
    ("roles: [{name: a, permissions: [{access: all, key: k}]}]", "`access` must be"),
    ("roles: [{name: a, permissions: [{access: read}]}]", "either `key` or `prefix`"),
    ("roles: [{name: a, permissions: [{access: read, prefix: }]}]", "for all keys"),
    ("roles: [{name: a, permissions: [&p {access: read, key: k}, *p]}]", "already has"),
    ("users: [", "auth.yaml: line"),
  ])
  func mistakesAreNamed(text: String, message: String) {
    let error = #expect(throws: ConfigurationError.self) { try read(text) }
    #expect(error?.description.firstRange(of: message) != nil)
  }
}
