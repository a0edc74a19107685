import ApusBase
import ApusConfiguration
import ApusObservability

/// A member's command line and environment, and what the server will make of them.
struct MemberInvocation {
  let program: String
  let arguments: [String]
  /// `KEY=value` strings.
  let environment: [String]

  /// Why the server would reject its settings; nil if it would not, or if that is unknown.
  var refusal: String? {
    guard case .exit(let exit) = outcome else { return nil }
    guard exit.exitCode != 0 else { return "it would only print its version or its help" }
    let logged = exit.records.last?.fields.first { $0.name == "error" }
    return logged.map { "\($0.value)" } ?? String(exit.standardError.prefix { $0 != "\n" })
  }

  /// The address of the member's web UI; nil if it serves none.
  var webUI: String? {
    guard case .start(let settings, _) = outcome, settings.enableUI,
      let url = (settings.listenClientHTTPURLs + settings.listenClientURLs).first, !url.isUnix
    else { return nil }
    return "\(EtcdURL(scheme: url.scheme, host: url.dialedHost, port: url.port))/ui"
  }

  /// Nil for another program, such as etcd, whose rules may differ.
  private var outcome: ParseOutcome? {
    guard Path.name(of: program) == "apus" else { return nil }
    var variables: [String: String] = [:]
    for entry in environment {
      let name = entry.prefix { $0 != "=" }
      variables[String(name)] = String(entry[name.endIndex...].dropFirst())
    }
    return MemberConfiguration.parse(
      arguments: arguments, environment: variables, readFile: ProcessEnvironment.readFile)
  }
}
