import ApusBase
import CApusOpenSSL
import Glibc

/// The CAs that the operating system trusts.
enum SystemAuthorities {
  /// The bundles of Debian, of Red Hat and Amazon Linux, and of SUSE.
  private static let bundles = [
    "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
  ]

  /// - Parameter context: an `SSL_CTX`.
  static func load(into context: OpaquePointer) {
    SSL_CTX_set_default_verify_paths(context)
    // A statically linked OpenSSL looks in the directory of the distribution that built it.
    guard getenv("SSL_CERT_FILE") == nil, getenv("SSL_CERT_DIR") == nil,
      !Path.exists(String(cString: X509_get_default_cert_dir())),
      let bundle = bundles.first(where: Path.exists)
    else { return }
    SSL_CTX_load_verify_file(context, bundle)
  }
}
