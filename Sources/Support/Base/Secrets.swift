internal import Glibc

/// Keeps the secrets in settings out of logs, messages and debug pages.
///
/// Refused and misspelt settings are shown too, so these rules also cover credentials in places
/// that do not accept them.
public enum Secrets {
  public static let placeholder = "(hidden)"

  /// - Parameter name: the flag, key or variable that has this value, in any spelling.
  public static func shown(_ value: String, of name: String = "") -> String {
    let name = name.lowercased()
    let isSecret =
      ["pass", "pasw", "secret", "jwt"].contains { name.contains($0) }
      || name.contains("user") && value.contains(":")
      || hasLogin(value) || hasPrivateKey(value)
      // The query of a presigned URL is a credential.
      || value.contains("?") && !value.hasPrefix("file:///")
    return isSecret && !value.isEmpty ? placeholder : value
  }

  /// One word of a command line, such as `--NAME=VALUE`.
  public static func shown(word: String) -> String {
    let name = word.prefix { $0 != "=" }
    guard name.endIndex < word.endIndex, !name.contains(where: ": ".contains) else {
      return shown(word)
    }
    return name + "=" + shown(String(word[name.endIndex...].dropFirst()), of: String(name))
  }

  public static func shown(arguments words: [String]) -> [String] {
    zip([""] + words, words).map { previous, word in
      let isValue = previous.hasPrefix("-") && !previous.contains("=")
      return shown(word: isValue ? shown(word, of: previous) : word)
    }
  }

  /// Whether an address or a list of them has the form `[SCHEME://]USER[:PASSWORD]@HOST`.
  public static func hasLogin(_ address: some StringProtocol) -> Bool {
    guard !["unix:", "unixs:", "file:///"].contains(where: { address.hasPrefix($0) }),
      let at = address.lastIndex(of: "@")
    else { return false }
    return address[..<at].contains(":")
  }

  /// Whether a path is really the content of a key file: PEM, or PEM in base64 as Kubernetes has it.
  public static func hasPrivateKey(_ path: String) -> Bool {
    // This runs for every flag, and `contains` would build a table of each pattern every time.
    strstr(path, "PRIVATE KEY-----") != nil || strstr(path, "LS0tLS1CRUdJTi") != nil
  }

  public static let loginProblem = "an address must not contain a user name or password"
  public static let privateKeyProblem = "expected the path of a file, but got its content"
}
