import ApusBase
import Glibc

/// The `AWS_*` variables, and the selected profile of AWS's two shared files as they are now.
struct AWSSettings {
  let profileName: String
  /// The configuration file and the credentials file, as far as their places are known.
  private(set) var paths: [String] = []
  private(set) var profile: [String: String] = [:]
  /// The services that have an `endpoint_url` below their key, in the profile and in each section
  /// `[services NAME]`.
  private var nestedEndpoints: Set<String> = []
  private var sectionEndpoints: [String: Set<String>] = [:]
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

  /// The endpoint of a service, such as `s3`, or nil for Amazon's. The order is that of
  /// https://docs.aws.amazon.com/sdkref/latest/guide/feature-ss-endpoints.html.
  ///
  /// - Parameter isUsed: whether requests will go to the service.
  /// - Throws: if the profile names the endpoint in a way that is not supported, because the requests
  ///   would then go to another server.
  func endpoint(of service: String, isUsed: Bool = true) throws(TargetError) -> String? {
    let name = "AWS_ENDPOINT_URL_" + service.uppercased()
    if let endpoint = variable(name, "AWS_ENDPOINT_URL") { return endpoint }
    let endpoint = profile["endpoint_url"]
    let place: String
    if let section = profile["services"], sectionEndpoints[section]?.contains(service) != false {
      place = "the section \("services \(section)".goQuoted)"
    } else if endpoint == nil, nestedEndpoints.contains(service) {
      place = "the lines below \"\(service) =\""
    } else {
      return endpoint
    }
    guard isUsed else { return endpoint }
    throw TargetError(
      .invalid,
      "profile \(profileName.goQuoted) takes the \(service.uppercased()) endpoint from \(place), "
        + "which is not supported. Set \(name) to that endpoint")
  }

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
    var services: String?
    // A key without a value, such as `s3 =`. Deeper lines belong to that key.
    var group: (key: String, indent: Int)?
    for line in lines {
      let (text, indent) = (line.withoutOuterBlanks, line.prefix(while: \.isWhitespace).count)
      if text.hasPrefix("[") {
        let words = text.dropFirst().prefix { $0 != "]" }.split(whereSeparator: \.isWhitespace)
        let kind = words.count > 1 && ["profile", "services"].contains(words[0]) ? words[0] : nil
        let name = words.dropFirst(kind == nil ? 0 : 1).joined(separator: " ").unquoted
        services = kind == "services" ? name : nil
        (isSelected, group) = (services == nil && name == profileName, nil)
        if let services { sectionEndpoints[services] = sectionEndpoints[services] ?? [] }
      } else if let (key, rest) = text.cut(at: "="), key.isAlphanumeric(or: "_") {
        if let group, indent > group.indent {
          guard key.lowercased() == "endpoint_url" else { continue }
          if let services { sectionEndpoints[services]?.insert(group.key) }
          if isSelected { nestedEndpoints.insert(group.key) }
          continue
        }
        let value = Self.withoutComment(rest).unquoted
        group = value.isEmpty ? (key.lowercased(), indent) : nil
        if isSelected, !value.isEmpty { profile[key.lowercased()] = value }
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
