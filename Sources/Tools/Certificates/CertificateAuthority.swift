import ApusBase
import ApusConfiguration
import ApusTLS

/// One of the two CAs of a certificate directory, with its key.
struct CertificateAuthority {
  /// Every TLS library supports it, and its handshakes are the cheapest.
  private static let curve = "P-256"

  let file: String
  let certificate: SignedCertificate
  private let key: PrivateKey

  /// - Parameter folder: holds the files of both CAs.
  init(_ kind: CertificateFolder.Authority, in folder: String) throws(TLSError) {
    let files = Self.files(kind, in: folder)
    file = files.certificate
    certificate = try SignedCertificate(file: file)
    key = try PrivateKey(file: files.key)
    guard certificate.belongs(to: key) else {
      throw TLSError("\(files.key) is not the key of the first certificate in \(file)")
    }
  }

  static func create(
    _ kind: CertificateFolder.Authority, in folder: String, days: Int
  ) throws(TLSError) {
    let files = files(kind, in: folder)
    let key = try PrivateKey(curve: curve)
    // Some TLS libraries cannot tell two CAs of one name apart when a bundle holds both.
    let name = "\(kind.rawValue)-\(NumberText.padded(UInt32.random(in: 0 ... .max), 8, radix: 16))"
    let certificate = try SignedCertificate(.authority, name: name, key: key, notAfter: end(days))
    try PEMFile.write(key.pem(), to: files.key, isSecret: true)
    try PEMFile.write(certificate.pem(), to: files.certificate, isSecret: false)
  }

  func issue(
    _ pair: CertificateFolder.Pair, to subject: CertificateSubject, days: Int
  ) throws(TLSError) {
    let own = try PrivateKey(curve: Self.curve)
    let issued = try SignedCertificate(
      subject.owner == .member ? .member : .client, name: subject.name, hosts: subject.hosts,
      key: own, notAfter: limitedEnd(days), issuer: (certificate, key))
    try PEMFile.write(own.pem(), to: pair.key, isSecret: true)
    try PEMFile.write(issued.pem(), to: pair.certificate, isSecret: false)
  }

  /// Reads a certificate, and checks that this CA has signed it and that the key belongs to it.
  func issued(_ pair: CertificateFolder.Pair) throws(TLSError) -> SignedCertificate {
    let issued = try SignedCertificate(file: pair.certificate)
    let advice = "; issue a new certificate with --force"
    guard issued.isSigned(by: key) else {
      throw TLSError("\(pair.certificate) was not signed by \(file)" + advice)
    }
    guard issued.belongs(to: try PrivateKey(file: pair.key)) else {
      throw TLSError("\(pair.key) is not the key of \(pair.certificate)" + advice)
    }
    return issued
  }

  /// The key stays, so only one file changes and no handshake sees a mismatched pair.
  func renew(_ pair: CertificateFolder.Pair, days: Int) throws(TLSError) {
    let issued = try issued(pair)
    try issued.sign(with: key, notAfter: limitedEnd(days))
    try PEMFile.write(issued.pem(), to: pair.certificate, isSecret: false)
  }

  /// The name and the key stay, so the old and the new CA certificate accept the same certificates.
  func renewItself(days: Int) throws(TLSError) {
    guard certificate.isSigned(by: key), try TLSCertificate.all(inFile: file).count == 1 else {
      throw TLSError(
        "\(file) is not a single self-signed certificate; renew it where it was issued")
    }
    try certificate.sign(with: key, notAfter: Self.end(days))
    try PEMFile.write(certificate.pem(), to: file, isSecret: false)
  }

  /// A certificate is useless once its CA has expired, so it does not claim to last longer.
  private func limitedEnd(_ days: Int) throws(TLSError) -> Int64 {
    let own = certificate.fields
    guard own.notAfter > WallClock.seconds else {
      throw TLSError(
        "the CA \(file) expired at \(own.notAfterText); renew it with: apusutl cert renew --ca")
    }
    return min(Self.end(days), own.notAfter)
  }

  private static func end(_ days: Int) -> Int64 { WallClock.seconds + Int64(days) * 86_400 }

  private static func files(
    _ kind: CertificateFolder.Authority, in folder: String
  ) -> (certificate: String, key: String) {
    (Path.join(folder, kind.rawValue + ".pem"), Path.join(folder, kind.rawValue + ".key"))
  }
}
