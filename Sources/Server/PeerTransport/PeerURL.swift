import ApusActors
import ApusConfiguration

/// A peer's base URL: `http://host:port`, `https://host:port`, or a socket's file on the same machine,
/// `unix://name:1` or `unixs:///run/m1.sock`.
struct PeerURL: Equatable {
  /// As given, without a trailing slash.
  let text: String
  /// `host:port` as it stands in the URL.
  let authority: String
  let address: ConnectAddress
  /// The address or the name in the URL, without brackets.
  let host: String
  /// Whether the scheme asks for TLS.
  let isSecure: Bool
  let isUnix: Bool

  /// nil for anything that cannot be dialled.
  init?(_ string: String) {
    var text = Substring(string)
    while text.hasSuffix("/") { text = text.dropLast() }
    guard let url = try? EtcdURL(String(text)) else { return nil }
    if url.isUnix {
      guard url.socketPath?.isEmpty == false else { return nil }
    } else {
      guard !url.host.isEmpty, url.port != 0 else { return nil }
    }
    self.text = url.description
    isSecure = url.usesTLS
    isUnix = url.isUnix
    // The URL of a Unix socket may have a path but no host.
    host = url.host.isEmpty ? "localhost" : url.host
    authority = url.host.isEmpty ? host : url.authority
    address = url.listenAddress
  }
}

/// A member's URLs, and the one in use. If a connection fails, all new connections use the next
/// URL.
final class PeerAddresses {
  private(set) var urls: [PeerURL] = []
  private var picked = 0

  init(_ texts: [String]) { update(texts) }

  /// Replaces the list; URLs that cannot be used are left out.
  func update(_ texts: [String]) {
    let parsed = texts.compactMap { PeerURL($0) }
    guard parsed != urls else { return }
    urls = parsed
    picked = 0
  }

  var current: PeerURL? { urls.isEmpty ? nil : urls[picked] }

  /// Switches to the next URL, unless another failed connection has already done so.
  func failed(_ url: PeerURL) {
    if !urls.isEmpty, urls[picked] == url { picked = (picked + 1) % urls.count }
  }
}
