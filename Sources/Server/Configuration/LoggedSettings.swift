/// Flags and variables as the server log shows them.
///
/// Other tools take credentials in an S3 URL, so people try that here. The URL is refused, but only
/// after the settings have been logged.
enum LoggedSettings {
  private static let urlFlags: [Substring] = ["backup-to", "backup-s3-endpoint"]

  static func value(_ text: String, ofFlag name: some StringProtocol) -> String {
    let mayHoldSecret =
      urlFlags.contains { $0 == name } && !text.hasPrefix("file:///")
      && text.contains { $0 == "@" || $0 == "?" }
    return mayHoldSecret ? "(hidden)" : text
  }

  static func arguments(_ words: [String]) -> [String] {
    zip([""] + words, words).map { previous, word in
      guard word.hasPrefix("-"), let equals = word.firstIndex(of: "=") else {
        return value(word, ofFlag: previous.drop { $0 == "-" })
      }
      let text = String(word[equals...].dropFirst())
      return word[...equals] + value(text, ofFlag: word[..<equals].drop { $0 == "-" })
    }
  }
}
