import ApusBase
public import ApusConfiguration
public import ApusTLS
import Glibc

/// The certificates of one cluster: the CAs in `ca`, and a ``CertificateFolder`` for each member
/// and client. The object holds a lock on the directory for as long as it exists.
public final class CertificateDirectory {
  public static let defaultDays = 365
  public static let defaultAuthorityDays = 3650

  private let path: String
  private let lock: FileLock

  /// Opens the directory, and waits while another process changes it.
  ///
  /// - Parameter creating: creates the directory if it is missing.
  public init(path: String, creating: Bool = false) throws(TLSError) {
    if creating { try onFiles { try DurableDirectory.make(path) } }
    self.path = path
    do { lock = try FileLock.wait(for: File(path, O_RDONLY | O_DIRECTORY)) } catch {
      throw error.errno == ENOENT ? Self.noAuthority(in: path) : TLSError("\(error)")
    }
  }

  public var authorityFolder: String { Path.join(path, "ca") }

  /// The folders of all members, then those of all clients.
  public func folders() throws(TLSError) -> [CertificateFolder] {
    try onFiles {
      try CertificateFolder.Owner.allCases.flatMap { owner in
        try Directory.namesIfPresent(CertificateFolder.parent(of: owner, in: path))
          .filter { !$0.hasPrefix(".") }.map { CertificateFolder(owner, name: $0, in: path) }
          .filter { try FileSystem.isDirectory($0.path) }
      }
    }
  }

  public func folder(of subject: CertificateSubject) -> CertificateFolder {
    CertificateFolder(subject.owner, name: subject.name, in: path)
  }

  /// Creates both CAs. An existing CA is never replaced.
  public func createAuthorities(days: Int) throws(TLSError) {
    guard try !hasAuthorities() else {
      throw TLSError(
        "\(authorityFolder) already exists, and a CA is never overwritten; add certificates with "
          + "apusutl cert member or apusutl cert client, or choose another directory with --dir")
    }
    if let orphan = try folders().first {
      throw TLSError(
        "\(authorityFolder) is missing, and a new CA would not trust \(orphan.path); restore the "
          + "CA, or move \(path) aside to begin again with new certificates")
    }
    try create(authorityFolder) { staging throws(TLSError) in
      for kind in CertificateFolder.Authority.allCases {
        try CertificateAuthority.create(kind, in: staging, days: days)
      }
    }
  }

  /// Issues new keys and certificates, in place of any that the subjects have.
  public func issue(to subjects: [CertificateSubject], days: Int) throws(TLSError) {
    for subject in subjects {
      func fill(_ path: String) throws(TLSError) {
        for pair in CertificateFolder(subject.owner, path: path).pairs {
          try authority(pair.authority).issue(pair, to: subject, days: days)
        }
      }
      let path = folder(of: subject).path
      let exists = try onFiles { try FileSystem.exists(path) }
      if exists { try fill(path) } else { try create(path, fill) }
    }
    try updateSharedFiles()
  }

  /// Renews all certificates in the folders, or none if one of them is not this directory's.
  public func renew(_ folders: [CertificateFolder], days: Int) throws(TLSError) {
    let pairs = folders.flatMap(\.pairs)
    for pair in pairs { _ = try authority(pair.authority).issued(pair) }
    for pair in pairs { try authority(pair.authority).renew(pair, days: days) }
    try updateSharedFiles()
  }

  public func renewAuthorities(days: Int) throws(TLSError) {
    for kind in CertificateFolder.Authority.allCases { try authority(kind).renewItself(days: days) }
    try updateSharedFiles()
  }

  /// Replaces the subjects' certificates that are missing, damaged or for other hosts, and renews
  /// every certificate before a member would warn about it.
  public func maintain(_ subjects: [CertificateSubject]) throws(TLSError) {
    if try !hasAuthorities() { try createAuthorities(days: Self.defaultAuthorityDays) }
    let due = WallClock.seconds + 2 * TLSCertificate.warningSeconds
    for kind in CertificateFolder.Authority.allCases {
      let authority = try authority(kind)
      if authority.certificate.fields.notAfter < due {
        try authority.renewItself(days: Self.defaultAuthorityDays)
      }
    }
    var lacking: [CertificateSubject] = []
    for subject in subjects {
      let own = try folder(of: subject).pairs.map { pair throws(TLSError) in
        try PEMFile.ifUsable(authority(pair.authority).issued(pair).fields)
      }
      if !own.allSatisfy({ $0.map { Set($0.hosts).isSuperset(of: subject.hosts) } ?? false }) {
        lacking.append(subject)
      }
    }
    try issue(to: lacking, days: Self.defaultDays)
    for pair in try folders().flatMap(\.pairs) {
      let authority = try authority(pair.authority)
      if let issued = try? authority.issued(pair), issued.fields.notAfter < due {
        try authority.renew(pair, days: Self.defaultDays)
      }
    }
  }

  private func authority(_ kind: CertificateFolder.Authority) throws(TLSError)
    -> CertificateAuthority
  {
    guard try hasAuthorities() else { throw Self.noAuthority(in: path) }
    return try CertificateAuthority(kind, in: authorityFolder)
  }

  private func hasAuthorities() throws(TLSError) -> Bool {
    try onFiles { try FileSystem.exists(authorityFolder) }
  }

  private static func noAuthority(in path: String) -> TLSError {
    TLSError("\(path) holds no CA; create one with apusutl cert init, or name its place with --dir")
  }

  /// Gives every folder the current CA certificates and the list of members.
  private func updateSharedFiles() throws(TLSError) {
    let folders = try folders()
    let members = try folders.filter { $0.owner == .member }.map { folder throws(TLSError) in
      try PEMFile.ifUsable(SignedCertificate(file: folder.pairs[0].certificate).fields)
    }.compactMap(\.self)
    let list = members.map { "\($0.commonName)=\($0.hosts.first ?? "")\n" }.joined()
    var files = folders.map { (path: $0.memberList, bytes: Bytes(list.utf8)) }
    for kind in CertificateFolder.Authority.allCases {
      let bytes = try PEMFile.read(authority(kind).file)
      files += folders.flatMap(\.pairs).filter { $0.authority == kind }.map { ($0.trusted, bytes) }
    }
    for (path, bytes) in files where try PEMFile.ifUsable(PEMFile.read(path)) != bytes {
      try PEMFile.write(bytes, to: path, isSecret: false)
    }
  }

  /// Fills a folder under a hidden name and then renames it, so a crash leaves no partial folder.
  private func create(_ folder: String, _ fill: (String) throws(TLSError) -> Void) throws(TLSError)
  {
    let staging = Path.join(Path.directory(of: folder), ".new")
    try onFiles {
      try Directory.removeAll(staging)
      try DurableDirectory.make(staging)
    }
    defer { try? Directory.removeAll(staging) }
    try fill(staging)
    try onFiles { try DurableDirectory.rename(staging, to: folder) }
  }
}

func onFiles<Value>(_ body: () throws -> Value) throws(TLSError) -> Value {
  do { return try body() } catch { throw TLSError("\(error)") }
}
