import Foundation
import Testing

@testable import ApusTLS

/// Certificates of the forms that users of etcd have, and of some that nobody may get in with.
private struct Forms {
  static let shared = Result { try Forms() }

  let folder: String

  private init() throws {
    folder = NSTemporaryDirectory() + "apus-forms-\(UInt32.random(in: 0 ... .max))"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    let script = """
      set -e; cd "\(folder)"
      ec="ec -pkeyopt ec_paramgen_curve:prime256v1"
      authority() {
        openssl req -x509 -newkey rsa:2048 -nodes -days 30 -keyout $1.key -out $1.pem -subj /CN=ca
      }
      # NAME ISSUER SUBJECT KEY DIGEST EXTENSION...
      sign() {
        name=$1 issuer=$2 subject=$3 key=$4 digest=$5; shift 5
        printf '%s\\n' subjectAltName=DNS:$name "$@" > $name.ext
        openssl req -newkey $key -nodes -keyout $name.key -out $name.csr -subj $subject
        openssl x509 -req -in $name.csr -CA $issuer.pem -CAkey $issuer.key -days 30 -$digest \
          -set_serial 1$(date +%N) -extfile $name.ext -out $name.pem
      }
      leaf() { name=$1; shift; sign $name ca /CN=$name "$ec" sha256 "$@"; }
      authority ca; authority new; authority impostor
      cat ca.pem new.pem > roots.pem
      no_ids="authorityKeyIdentifier=none subjectKeyIdentifier=none"
      leaf plain
      leaf kubernetes keyUsage=keyEncipherment,dataEncipherment \
        extendedKeyUsage=serverAuth,clientAuth
      sign recipe ca /CN=recipe rsa:2048 sha256 keyUsage=keyEncipherment,dataEncipherment
      leaf agreeing keyUsage=critical,keyAgreement,decipherOnly
      leaf any extendedKeyUsage=anyExtendedKeyUsage
      leaf server-only extendedKeyUsage=serverAuth
      leaf critical 1.2.3.4=critical,ASN1:NULL
      sign like-its-authority ca /CN=ca "$ec" sha256 $no_ids
      sign of-the-new-authority new /CN=n "$ec" sha256 $no_ids
      sign of-an-impostor impostor /CN=i "$ec" sha256 $no_ids
      sign sha1 ca /CN=sha1 "$ec" sha1
      sign md5 ca /CN=md5 "$ec" md5
      sign rsa-1024 ca /CN=rsa-1024 rsa:1024 sha256
      sign by-a-leaf plain /CN=by-a-leaf "$ec" sha256
      leaf between basicConstraints=critical,CA:TRUE,pathlen:0 keyUsage=keyCertSign
      sign below between /CN=below "$ec" sha256
      sign too-deep-ca between /CN=deep "$ec" sha256 basicConstraints=CA:TRUE
      sign too-deep too-deep-ca /CN=too-deep "$ec" sha256
      leaf limited basicConstraints=CA:TRUE 'nameConstraints=permitted;DNS:inside'
      sign inside limited /CN=inside "$ec" sha256
      sign outside limited /CN=outside "$ec" sha256
      cat plain.pem >> by-a-leaf.pem; cat between.pem >> below.pem
      cat too-deep-ca.pem between.pem >> too-deep.pem
      cat limited.pem | tee -a inside.pem >> outside.pem
      openssl pkey -in plain.key -aes256 -passout pass:secret -out locked.key
      openssl ec -in plain.key -aes256 -passout pass:secret -out locked-old.key
      """
    try #require(Certificates.run(script) == 0, "the openssl command has failed")
  }

  func settings(_ name: String, roots: String = "roots") -> TLSSettings {
    var settings = TLSSettings()
    settings.certificateFile = "\(folder)/\(name).pem"
    settings.keyFile = "\(folder)/\(name).key"
    settings.trustedCAFile = "\(folder)/\(roots).pem"
    return settings
  }
}

@Suite struct FormTests {
  private let forms: Forms

  init() throws { forms = try Forms.shared.get() }

  @Test(
    arguments: [
      "plain", "kubernetes", "any", "like-its-authority", "of-the-new-authority", "sha1",
      "rsa-1024", "below", "inside",
    ], [TLSVersion.tls12, .tls13])
  func clientsThatAreServed(_ name: String, _ version: TLSVersion) throws {
    var client = forms.settings(name)
    client.maxVersion = version
    let pair = try Pair(forms.settings("plain"), client, name: "plain")
    #expect(pair.serverError == nil && pair.clientError == nil)
    #expect(pair.server.phase == .open && pair.client.phase == .open)
    #expect(pair.server.verifiedCertificate?.dnsNames == [name])
  }

  @Test(arguments: ["recipe", "kubernetes", "agreeing"], [TLSVersion.tls12, .tls13])
  func serversWithoutTheUsageOfSigning(_ name: String, _ version: TLSVersion) throws {
    var client = forms.settings("plain")
    client.maxVersion = version
    for verifies in [true, false] {
      client.verifiesPeer = verifies
      let pair = try Pair(forms.settings(name), client, name: name + ".")
      #expect(pair.clientError == nil && pair.client.phase == .open)
      #expect(pair.server.requestedName == name)
    }
  }

  @Test func aServerThatIsTrustedItselfOrSignedByAStranger() throws {
    for (roots, isAccepted) in [("kubernetes", true), ("impostor", false)] {
      var client = forms.settings("plain", roots: roots)
      client.maxVersion = .tls12
      let pair = try Pair(forms.settings("kubernetes"), client, name: "kubernetes")
      #expect((pair.client.phase == .open) == isAccepted)
    }
  }

  @Test(arguments: [
    ("server-only", "certificate specifies an incompatible key usage"),
    ("of-an-impostor", "certificate signed by unknown authority"),
    ("by-a-leaf", "invalid CA certificate"), ("md5", "CA signature digest algorithm too weak"),
    ("critical", "unhandled critical extension"),
    ("too-deep", "path length constraint exceeded"), ("outside", "permitted subtree violation"),
  ])
  func clientsThatAreNot(_ name: String, _ reason: String) throws {
    let pair = try Pair(forms.settings("plain"), forms.settings(name), name: "plain")
    #expect(pair.serverError?.description == "tls: failed to verify certificate: x509: " + reason)
    #expect(pair.server.phase == .closed && pair.server.verifiedCertificate == nil)
  }

  /// Their authority's certificate is not asked for, only they themselves are in the file.
  @Test func aCertificateThatIsTrustedItself() throws {
    let server = forms.settings("plain", roots: "any")
    #expect(try Pair(server, forms.settings("any"), name: "plain").serverError == nil)
    #expect(try Pair(server, forms.settings("kubernetes"), name: "plain").serverError != nil)
  }

  @Test func weakCertificates() throws {
    func weakness(_ name: String) throws -> String? {
      try TLSContext(.server, forms.settings(name)).certificate?.weakness
    }
    #expect(try weakness("plain") == nil)
    #expect(try weakness("sha1") == "it is signed with SHA-1")
    #expect(try weakness("rsa-1024") == "its key has 1024 bits")
  }

  @Test(arguments: ["locked", "locked-old"])
  func aKeyWithAPassPhrase(_ name: String) throws {
    var settings = forms.settings("plain")
    settings.keyFile = "\(forms.folder)/\(name).key"
    let error = #expect(throws: TLSError.self) { try TLSContext(.server, settings) }
    #expect(
      error?.description
        == "tls: private key \(settings.keyFile) is encrypted with a pass phrase, which is not "
        + "supported; store it unencrypted (openssl pkey -in KEY -out PLAIN)")
  }

  @Test(arguments: [
    ("m1.internal", "*.internal", true), ("m1.internal.", "*.internal", true),
    ("M1.internal", "m1.INTERNAL.", true), ("m1", "*", true),
    ("a.m1.internal", "*.internal", false),
    ("internal", "*.internal", false), (".internal", "*.internal", false),
    ("m1.internal", "m*.internal", false), ("m1.internal", "*.*", false), ("", "", false),
  ])
  func namesOfCertificates(_ name: String, _ pattern: String, _ fits: Bool) {
    #expect(HostName.matches(name, pattern) == fits)
  }
}
