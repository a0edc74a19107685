// Members found by DNS.

import ApusActors
import ApusBase
import ApusCommandKit

/// The SRV records of `--discovery-srv`. Blocks while the resolver works.
struct Discovery {
  let domain: String
  /// An ending of the service's name; empty for none.
  let suffix: String
  /// Whether members without TLS count.
  let acceptsInsecure: Bool
  var services: (String) throws(NameError) -> [ServiceRecord] = BlockingResolver.services

  /// Nil if the flags ask for none.
  init?(_ flags: FlagValues) {
    domain = flags.string("discovery-srv")
    suffix = flags.string("discovery-srv-name")
    acceptsInsecure = flags.bool("insecure-discovery")
    if domain.isEmpty { return nil }
  }

  /// URLs, those with TLS first. Members that do not count are named on standard error.
  ///
  /// - Throws: exit code 1 if there is a record neither with TLS nor without.
  func endpoints(_ console: Console) throws(CommandFailure) -> [String] {
    var urls: [String] = []
    var errors: [String] = []
    for (service, scheme) in [("etcd-client-ssl", "https"), ("etcd-client", "http")] {
      let name = "_\(service)\(suffix.isEmpty ? "" : "-" + suffix)._tcp.\(domain)"
      do throws(NameError) {
        urls += try services(name).map { "\(scheme)://\($0.host):\($0.port)" }
      } catch {
        errors.append(error.description)
      }
    }
    guard errors.count < 2 else {
      throw CommandFailure(
        CommandFailure.Code.error, "dns lookup errors: \(errors.joined(separator: " and "))")
    }
    guard !acceptsInsecure else { return urls }
    for url in urls where url.hasPrefix("http://") {
      console.printError("ignoring discovered insecure endpoint \(GoText.quote(url))")
    }
    return urls.filter { !$0.hasPrefix("http://") }
  }
}
