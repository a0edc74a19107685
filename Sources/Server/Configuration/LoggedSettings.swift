/// Flags and variables as the server log and the debug pages show them.
///
/// Other tools take credentials in an S3 URL, so people try that here. The URL is refused, but only
/// after the settings have been logged.
public enum LoggedSettings {
  private static let urlFlags: [Substring] = ["backup-to", "backup-s3-endpoint"]

  static func value(_ text: String, ofFlag name: some StringProtocol) -> String {
    let isPassword = name == "discovery-password" || name == "discovery-user" && text.contains(":")
    let mayHoldSecret =
      urlFlags.contains { $0 == name } && !text.hasPrefix("file:///")
      && text.contains { $0 == "@" || $0 == "?" }
    return isPassword || mayHoldSecret ? "(hidden)" : text
  }

  public static func arguments(_ words: [String]) -> [String] {
    zip([""] + words, words).map { previous, word in
      guard word.hasPrefix("-"), let equals = word.firstIndex(of: "=") else {
        return value(word, ofFlag: previous.drop { $0 == "-" })
      }
      let text = String(word[equals...].dropFirst())
      return word[...equals] + value(text, ofFlag: word[..<equals].drop { $0 == "-" })
    }
  }
}
