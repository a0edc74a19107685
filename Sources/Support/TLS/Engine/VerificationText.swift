import ApusBase
import CApusOpenSSL

/// Why the library has refused a certificate, in Go's words.
enum VerificationText {
  /// - Parameter number: one of `X509_V_ERR_...`.
  static func error(
    _ number: Int32, _ certificate: TLSCertificate, serverName: String
  ) -> TLSError {
    TLSError(
      "tls: failed to verify certificate: x509: " + text(number, certificate, serverName))
  }

  private static func text(
    _ number: Int32, _ certificate: TLSCertificate, _ serverName: String
  ) -> String {
    switch number {
    case X509_V_ERR_CERT_HAS_EXPIRED, X509_V_ERR_CERT_NOT_YET_VALID:
      let now = WallClock.seconds
      let end = Int64(certificate.notAfter)
      let relation =
        now > end ? "is after \(timestamp(end))" : "is before the certificate's validity"
      return "certificate has expired or is not yet valid: current time \(timestamp(now)) "
        + relation
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
      return "certificate signed by unknown authority"
    case X509_V_ERR_HOSTNAME_MISMATCH:
      return mismatch(certificate, serverName)
    case X509_V_ERR_INVALID_PURPOSE:
      return "certificate specifies an incompatible key usage"
    default:
      return X509_verify_cert_error_string(Int(number)).map { String(cString: $0) }
        ?? "error \(number)"
    }
  }

  private static func mismatch(_ certificate: TLSCertificate, _ serverName: String) -> String {
    let isAddress = HostName.address(serverName) != nil
    let names = isAddress ? certificate.ipAddresses : certificate.dnsNames
    if !names.isEmpty {
      return "certificate is valid for \(names.joined(separator: ", ")), not \(serverName)"
    }
    if isAddress {
      return "cannot validate certificate for \(serverName) because it doesn't contain any IP SANs"
    }
    return "certificate is not valid for any names, but wanted to match \(serverName)"
  }

  private static func timestamp(_ seconds: Int64) -> String {
    CalendarTime(seconds).text + "Z"
  }
}
