import Foundation
import Testing

@testable import ApusTLS

/// A chain of `root`, `middle` and `leaf`, and for each a version with every flaw. The versions of
/// one certificate have the same key, so that any of them fits into the chain.
private struct Chains {
  static let shared = Result { try Chains() }

  let folder: String

  private init() throws {
    folder = NSTemporaryDirectory() + "apus-chains-\(UInt32.random(in: 0 ... .max))"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    let script = """
      set -e; cd "\(folder)"
      touch index.txt; echo 10 > serial
      printf '%s\\n' '[ca]' default_ca=a '[a]' database=index.txt new_certs_dir=. serial=serial \
        default_md=sha256 unique_subject=no policy=p '[p]' commonName=supplied > ca.cnf
      # FLAW FIRST-YEAR LAST-YEAR EXTENSION...
      sign() {
        out=$name-$1.pem dates="-startdate ${2}0101000000Z -enddate ${3}0101000000Z"; shift 3
        printf '%s\\n' subjectAltName=DNS:$name "$@" > extensions
        openssl ca -batch -notext -config ca.cnf $issuer -in $name.csr $dates \
          -extfile extensions -out $out
      }
      issuer="-selfsign -keyfile root.key"
      for name in root middle leaf; do
        openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout $name.key \
          -out $name.csr -subj /CN=$name
        ca=basicConstraints=CA:TRUE; [ $name != leaf ] || ca=basicConstraints=CA:FALSE
        sign sound 2020 2200 $ca
        sign expired 2020 2021 $ca
        sign early 2199 2200 $ca
        sign revoked 2020 2200 $ca
        sign for-code 2020 2200 $ca extendedKeyUsage=codeSigning
        sign unknown-extension 2020 2200 $ca 1.2.3.4=critical,ASN1:NULL
        sign invalid-extension 2020 2200 $ca 2.5.29.37=ASN1:NULL
        sign no-authority 2020 2200 basicConstraints=CA:FALSE
        sign no-constraints 2020 2200
        sign may-not-sign 2020 2200 $ca keyUsage=digitalSignature
        sign for-other-names 2020 2200 $ca 'nameConstraints=permitted;DNS:other'
        openssl x509 -badsig -in $name-sound.pem -out $name-forged.pem
        issuer="-cert $name-sound.pem -keyfile $name.key"
        openssl ca -config ca.cnf $issuer -revoke $name-revoked.pem
      done
      openssl req -newkey rsa:512 -nodes -keyout weak.key -out weak.csr -subj /CN=weak
      name=weak issuer="-cert root-sound.pem -keyfile root.key" ca=basicConstraints=CA:TRUE
      sign sound 2020 2200 $ca
      name=middle issuer="-cert weak-sound.pem -keyfile weak.key"
      sign below-a-weak-key 2020 2200 $ca; cat weak-sound.pem >> $out
      touch middle-missing.pem; cp leaf-forged.pem root-missing.pem
      openssl ca -config ca.cnf -cert root-sound.pem -keyfile root.key -gencrl -crldays 9 -out crl.pem
      """
    try #require(Certificates.run(script) == 0, "the openssl command has failed")
  }

  /// The settings of the end that shows the chain, and of the end that verifies it.
  func ends(_ spoilt: String, _ flaw: String) throws -> (shows: TLSSettings, checks: TLSSettings) {
    func path(_ name: String) -> String {
      "\(folder)/\(name)-\(name == spoilt ? flaw : "sound").pem"
    }
    var (shows, checks) = (TLSSettings(), TLSSettings())
    (shows.certificateFile, shows.keyFile) = ("\(folder)/\(UUID())", "\(folder)/leaf.key")
    try ["leaf", "middle"].map { try String(contentsOfFile: path($0), encoding: .utf8) }.joined()
      .write(toFile: shows.certificateFile, atomically: false, encoding: .utf8)
    shows.verifiesPeer = false
    (checks.certificateFile, checks.keyFile) = ("\(folder)/leaf-sound.pem", shows.keyFile)
    (checks.trustedCAFile, checks.revocationFile) = (path("root"), "\(folder)/crl.pem")
    return (shows, checks)
  }
}

/// Each near neighbour of a valid chain is refused, by servers and by clients.
@Suite struct ChainTests {
  /// A root is trusted as it is, so neither its signature nor its serial number is looked at.
  private static let flaws: [(flaw: String, of: [String], reason: String)] = [
    ("expired", ["root", "middle", "leaf"], "is after 2021"),
    ("early", ["root", "middle", "leaf"], "is before the certificate's validity"),
    ("for-code", ["root", "middle", "leaf"], "incompatible key usage"),
    ("unknown-extension", ["root", "middle", "leaf"], "unhandled critical extension"),
    ("invalid-extension", ["middle"], "invalid"),
    ("revoked", ["middle", "leaf"], "revoked"),
    ("forged", ["middle", "leaf"], "unknown authority"),
    ("below-a-weak-key", ["middle"], "key too weak"),
    ("missing", ["root", "middle"], "unknown authority"),
    ("no-authority", ["root", "middle"], "invalid CA"),
    ("no-constraints", ["root", "middle"], "invalid CA"),
    ("may-not-sign", ["root", "middle"], "invalid CA"),
    ("for-other-names", ["root", "middle"], "permitted subtree"),
  ]

  /// Why a server and a client refuse the chain.
  private func refusals(_ spoilt: String, _ flaw: String) throws -> [String?] {
    let (shows, checks) = try Chains.shared.get().ends(spoilt, flaw)
    let (inbound, outbound) = (try Pair(checks, shows), try Pair(shows, checks, name: "leaf"))
    return [(inbound.server, inbound.serverError), (outbound.client, outbound.clientError)].map {
      #expect(($0.verifiedCertificate != nil && $0.phase == .open) == ($1 == nil))
      return $1?.description
    }
  }

  @Test func theSoundChainIsAccepted() throws {
    #expect(try refusals("leaf", "sound") == [nil, nil])
  }

  @Test(arguments: flaws) func oneFlawIsEnough(flaw: String, of: [String], reason: String) throws {
    for name in of {
      for refusal in try refusals(name, flaw) {
        #expect(refusal?.contains(reason) == true, "\(name): \(refusal ?? "accepted")")
      }
    }
  }
}
