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
  /// With certificates, a forged record must not lead to plaintext unless the user allows that.
  private let expectsTLS: Bool
  var services: (String) throws(NameError) -> [ServiceRecord] = BlockingResolver.services

  /// Nil if the flags ask for none.
  init?(_ flags: FlagValues) {
    domain = flags.string("discovery-srv")
    suffix = flags.string("discovery-srv-name")
    acceptsInsecure = flags.bool("insecure-discovery")
    let hasCertificates = !(flags.string("cacert") + flags.string("cert")).isEmpty
    expectsTLS = hasCertificates && !flags.isSet("insecure-discovery")
    if domain.isEmpty { return nil }
  }

  /// URLs, those with TLS first. Members that do not count are named on standard error.
  ///
  /// - Throws: exit code 1 if there is a record neither with TLS nor without.
  func endpoints(_ console: Console) throws(CommandFailure) -> [String] {
    let found: ClientServices
    do throws(NameError) {
      found = try ClientServices(domain: domain, suffix: suffix, lookUp: services)
    } catch {
      throw CommandFailure(CommandFailure.Code.error, error.description)
    }
    let secure = found.secure.map { "https://\($0.host):\($0.port)" }
    let plain = found.plain.map { "http://\($0.host):\($0.port)" }
    guard !acceptsInsecure || expectsTLS else { return secure + plain }
    for url in plain {
      console.printError("ignoring discovered insecure endpoint \(GoText.quote(url))")
    }
    return secure
  }
}
