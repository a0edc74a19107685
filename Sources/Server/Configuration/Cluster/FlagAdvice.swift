import ApusBase

/// What is wrong with a flag of a cluster.conf before a member has seen it.
enum FlagAdvice {
  static let names = FlagTable.all.map(\.name).sorted()

  /// Whether the member program understands a flag, also by a name of earlier releases.
  static func contains(_ name: String) -> Bool { FlagTable.kind(named: name) != nil }

  /// What is wrong with a flag's value, and an example of a good one; nil if nothing is.
  static func problem(flag: String, value: String) -> (text: String, instead: String)? {
    guard let kind = FlagTable.kind(named: flag) else { return nil }
    do throws(FlagValueError) {
      _ = try FlagValue(value, kind: kind)
      return nil
    } catch {
      let value = Secrets.shown(value, of: flag)
      switch kind {
      case .bool: return ("\(flag) must be true or false, not \"\(value)\"", "\(flag): true")
      case .unsigned, .unsigned32, .signed:
        return ("\(flag) must be a whole number, not \"\(value)\"", "\(flag): \(example(flag))")
      case .duration:
        // Only the author knows the unit, and a wrong guess could shorten a backup's retention.
        let number = UInt64(value) == nil ? "N" : value
        let forms = ["seconds", "minutes", "hours", "days"].map { "\(number) \($0)" }
        return (
          "\(flag) must be a duration with a unit, not \"\(value)\"",
          "\(flag): \(forms.joined(separator: " or "))"
        )
      case .choice(let words):
        return ("\(flag) cannot be \"\(value)\"", "\(flag): \(words.joined(separator: " or "))")
      case .text, .path, .urls, .words, .gates, .size, .signedSize, .count:
        return ("\(flag) cannot be \"\(value)\": \(error)", "\(flag): \(example(flag))")
      }
    }
  }

  private static func example(_ flag: String) -> String {
    switch flag {
    case "heartbeat-interval": "100"
    case "election-timeout": "1000"
    case "quota-backend-bytes": "8589934592"
    case "max-request-bytes": "1572864"
    case "listen-metrics-urls", "listen-client-http-urls": "http://127.0.0.1:2381"
    case "feature-gates": "InitialCorruptCheck=true"
    case "auth-token-ttl": "5m"
    default: FlagTable.kind(named: flag) == .size ? "256MiB" : "10"
    }
  }

  /// A value that names files, with those that are relative as seen from `folder`, the cluster file's.
  ///
  /// A file that is only there as seen from the working directory is taken from there.
  static func value(_ text: String, of flag: String, from folder: String) -> String {
    func located(_ path: String) -> String {
      let beside = Path.join(folder, path)
      return (try? !FileSystem.exists(beside) && FileSystem.exists(path)) == true ? path : beside
    }
    return FlagTable.replacingPaths(in: text, of: flag) { located($0) }
  }
}
