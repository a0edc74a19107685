import ApusBase
import Glibc

/// The `AWS_*` variables, and the selected profile of AWS's two shared files as they are now.
struct AWSSettings {
  let profileName: String
  /// The configuration file and the credentials file, as far as their places are known.
  private(set) var paths: [String] = []
  private(set) var profile: [String: String] = [:]
  private let environment: [String: String]

  init(environment: [String: String]) throws(TargetError) {
    self.environment = environment.mapValues(\.withoutOuterBlanks).filter { !$0.value.isEmpty }
    profileName =
      self.environment["AWS_PROFILE"] ?? self.environment["AWS_DEFAULT_PROFILE"] ?? "default"
    try read(variable: "AWS_CONFIG_FILE", orFile: "config")
    try read(variable: "AWS_SHARED_CREDENTIALS_FILE", orFile: "credentials")
  }

  /// The first of these variables that is set.
  func variable(_ names: String...) -> String? { names.lazy.compactMap { environment[$0] }.first }

  private mutating func read(variable name: String, orFile file: String) throws(TargetError) {
    guard let path = variable(name) ?? variable("HOME").map({ "\($0)/.aws/\(file)" }) else {
      return
    }
    paths.append(path)
    let bytes: Bytes
    do { bytes = try SettingsText.read(path) } catch {
      // A service often runs with a home directory that it may not read.
      if error.errno == ENOENT || variable(name) == nil { return }
      throw TargetError(.invalid, "\(name): \(error)")
    }
    read(try SettingsText.lines(bytes, of: path))
  }

  private mutating func read(_ lines: [Substring]) {
    var isSelected = false
    // The indentation of a key without a value, such as `s3 =`. Deeper lines belong to that key.
    var groupIndent: Int?
    for line in lines {
      let (text, indent) = (line.withoutOuterBlanks, line.prefix(while: \.isWhitespace).count)
      if text.hasPrefix("[") {
        let words = text.dropFirst().prefix { $0 != "]" }.split(whereSeparator: \.isWhitespace)
        let name = words.dropFirst(words.count > 1 && words[0] == "profile" ? 1 : 0)
        (isSelected, groupIndent) = (name.joined(separator: " ").unquoted == profileName, nil)
      } else if isSelected, let (key, rest) = text.cut(at: "="), key.isAlphanumeric(or: "_") {
        if let groupIndent, indent > groupIndent { continue }
        let value = Self.withoutComment(rest).unquoted
        groupIndent = value.isEmpty ? indent : nil
        if !value.isEmpty { profile[key.lowercased()] = value }
      }
    }
  }

  private static func withoutComment(_ text: String) -> Substring {
    let start = zip(text, text.indices.dropFirst()).first { before, index in
      before.isWhitespace && "#;".contains(text[index])
    }
    return text[..<(start?.1 ?? text.endIndex)]
  }
}
