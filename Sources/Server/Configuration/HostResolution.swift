import ApusActors
import ApusBase
public import ApusObservability
import Glibc

/// Replaces host names in URLs by addresses, for a comparison of URLs that differ as text. A name that is
/// not known yet may be known soon: it is asked for again for half a minute in all, as etcd does.
public final class HostResolution {
  private static let budget: Duration = .seconds(30)
  private static let pauseInterval: Duration = .milliseconds(1000)

  private let log: EtcdLogger
  private let deadline = Instant.now + HostResolution.budget

  public init(log: EtcdLogger) { self.log = log }

  /// Nil if there is no address. Sockets and `localhost` stand for themselves, as in etcd.
  public func resolve(_ url: EtcdURL) -> EtcdURL? {
    if url.isUnix || url.host == "localhost" { return url }
    while true {
      do throws(NameError) {
        let address = try BlockingResolver.address(of: url.host)
        if address == url.host { return url }
        log.info(
          "resolved URL Host", ("url", url), ("host", url.authority), ("resolved-addr", address))
        return EtcdURL(scheme: url.scheme, host: address, port: url.port)
      } catch {
        log.warn(
          "failed to resolve URL Host", ("url", url), ("host", url.authority),
          ("retry-interval", Duration.seconds(1)), ("error", error.description))
      }
      guard Instant.now < deadline else { return nil }
      blockThread(for: Self.pauseInterval)
    }
  }
}
