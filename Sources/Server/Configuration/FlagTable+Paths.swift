import ApusObservability

extension FlagTable {
  /// A flag's text with each path in it replaced, for those who start a member in another folder than the
  /// paths are meant for.
  public static func replacingPaths(
    in text: String, of flag: String, by located: (String) -> String
  ) -> String {
    if text.isEmpty { return text }
    switch flag {
    case "log-outputs", "log-output":
      return text.split(separator: ",").map(String.init)
        .map { LogOutput.isFile($0) ? located($0) : $0 }.joined(separator: ",")
    case "auth-token":
      return text.split(separator: ",", omittingEmptySubsequences: false).map { part in
        for option in ["pub-key=", "priv-key="] where part.hasPrefix(option) {
          return option + located(String(part.dropFirst(option.count)))
        }
        return String(part)
      }.joined(separator: ",")
    default: return kind(named: flag) == .path ? located(text) : text
    }
  }
}
