import ApusBase
import ApusObservability

/// A setting that was written down but does not reach the member: it is misspelt, misplaced, or
/// given beside a configuration file. etcd starts all the same. A member refuses to if it would then
/// be less protected, or keep its data elsewhere, than its operator intended.
struct IgnoredSetting: Sendable {
  /// The flag that it stands for.
  let flag: String
  /// Nil if its text is not valid for that flag.
  let value: FlagValue?
  /// Names the setting, and says how to correct it.
  let problem: String
  /// Whether it is only a mistake while `flag` is not set, because it may not be the operator's.
  var yieldsToFlag = false

  private static let guardedFlags = Set(
    (FlagTable.security + FlagTable.auth).filter { $0.support != .accepted }.map(\.name) + [
      "data-dir", "wal-dir", "initial-cluster", "config-file", "audit-log", "backup-to",
      "backup-key-file",
    ])

  /// - Parameter effective: the values that the member would start with.
  static func refusal(of settings: [Self], effective: FlagValues) -> ConfigurationError? {
    let problems = settings.filter { $0.matters(effective) }.map(\.problem)
    return problems.isEmpty ? nil : ConfigurationError(problems.joined(separator: ". Also, "))
  }

  private func matters(_ effective: FlagValues) -> Bool {
    guard value != effective[flag], value != FlagValues()[flag],
      !(yieldsToFlag && effective.isChanged(flag))
    else { return false }
    let security: TransportSecurity =
      flag.hasPrefix("peer-") ? .peers(effective) : .clients(effective)
    switch (flag, value) {
    // Many published files misspell this key beside a CA, which demands certificates by itself.
    case ("client-cert-auth", _), ("peer-client-cert-auth", _): return !security.verifiesClients
    case ("auto-tls", _), ("peer-auto-tls", _): return security.isEmpty
    case ("data-dir", .text(let path)?), ("wal-dir", .text(let path)?):
      return Path.withoutTrailingSlashes(path) != Path.withoutTrailingSlashes(effective.text(flag))
    case ("listen-client-urls", .urls(let urls)?), ("listen-peer-urls", .urls(let urls)?):
      return urls.allSatisfy(\.usesTLS) && !effective.urls(flag).allSatisfy(\.usesTLS)
    default: return Self.guardedFlags.contains(flag)
    }
  }
}

extension IgnoredSetting {
  init(flag: String, text: String?, problem: String) {
    let kind = FlagTable.kind(named: flag) ?? .text
    self.init(
      flag: flag, value: text.flatMap { try? FlagValue($0, kind: kind) }, problem: problem)
  }

  /// The candidate that `word` is, apart from case, separators and a slip of the finger. This is
  /// stricter than ``Spelling/nearest(to:among:)``, because a wrong guess would refuse a start.
  static func intended(by word: some StringProtocol, among candidates: [String]) -> String? {
    func letters(_ text: some StringProtocol) -> String {
      text.lowercased().filter { $0.isLetter || $0.isNumber }.replacing("directory", with: "dir")
    }
    // Variables have this prefix, and so have the keys that were copied from them.
    let written = letters(word.lowercased().trimmingPrefix("etcd_"))
    let nearest = candidates.map { (name: $0, distance: Spelling.distance(written, letters($0))) }
      .min { $0.distance < $1.distance }
    guard let (name, distance) = nearest else { return nil }
    let allowsTwo = written.count >= 12 || written.sorted() == letters(name).sorted()
    return distance <= (allowsTwo ? 2 : 1) ? name : nil
  }

  /// An unknown variable that looks like a flag's.
  init?(variable: String, text: String) {
    // Clients often have ETCD_CERTFILE and ETCD_KEYFILE. An https URL fails without the real ones.
    guard let flag = Self.intended(by: variable, among: FlagTable.all.map(\.name)),
      !["cert-file", "key-file"].contains(flag),
      !["ETCD_CLIENT_CA_FILE", "ETCD_CLIENT_CERT_PATH"].contains(variable)
    else { return nil }
    self.init(
      flag: flag, text: text,
      problem: "the variable \(variable) is unknown; rename it to "
        + "\(FlagTable.environmentName(of: flag)), or remove it")
    yieldsToFlag = true
  }
}

/// The flags and variables that a configuration file replaces.
struct ReplacedSettings {
  /// The service units and settings files of Apus, etcd, Debian and Fedora set these, so they do not
  /// express the operator's intent. In a container they do, and name its volume.
  private static let packagedDataDirectories = [
    "/var/lib/apus/default", "/var/lib/etcd", "/var/lib/etcd/default", "/var/lib/etcd/default.etcd",
  ].map(FlagValue.text)

  private(set) var settings: [IgnoredSetting] = []

  init(commandLine: CommandLineScanner, _ environment: [String: String], path: String) {
    func problem(_ name: String) -> String {
      "\(name) would be ignored, because \(path) replaces all flags and variables; move the "
        + "setting into that file, or remove it"
    }
    for spec in FlagTable.all where spec.name != "config-file" {
      if commandLine.values.isGiven(spec.name) {
        settings.append(
          IgnoredSetting(
            flag: spec.name, value: commandLine.values[spec.name],
            problem: problem("--\(spec.name)")))
      }
      if let text = environment[spec.environmentName], !text.isEmpty {
        settings.append(
          IgnoredSetting(flag: spec.name, text: text, problem: problem(spec.environmentName)))
      }
    }
    guard environment["APUS_CONTAINER"] == nil else { return }
    for (index, setting) in settings.enumerated() where setting.flag == "data-dir" {
      settings[index].yieldsToFlag = Self.packagedDataDirectories.contains { $0 == setting.value }
    }
  }

  /// Names those that differ from the file.
  func warning(effective: FlagValues) -> LogRecord? {
    let flags = settings.filter { $0.value != effective[$0.flag] && $0.flag != "version" }
    guard !flags.isEmpty else { return nil }
    return LogRecord(
      .warn, "flags and variables beside a configuration file are ignored",
      ("flags", flags.map(\.flag)))
  }
}
