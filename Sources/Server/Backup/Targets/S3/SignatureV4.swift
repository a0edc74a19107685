import ApusBase

/// AWS Signature Version 4 for S3, with the SHA-256 of the body in a header.
///
/// libcurl can sign too, but not for S3 in the versions of RHEL 9 and Ubuntu 22.04: they do not send
/// `x-amz-content-sha256` (https://github.com/curl/curl/issues/8810).
struct SignatureV4 {
  let credentials: Credentials
  let region: String

  /// Adds the `x-amz-*` and `authorization` headers. All headers of the request are signed.
  ///
  /// - Parameters:
  ///   - path: encoded, as it is sent.
  ///   - query: encoded and sorted, as it is sent.
  func sign(_ request: inout HTTPRequest, path: String, query: String, at seconds: Int64) {
    let time = CalendarTime(seconds).text.filter(\.isASCIIAlphanumeric) + "Z"
    let bodyHash = Digest.hex(Digest.sha256(request.body ?? []))
    request.headers["x-amz-date"] = time
    request.headers["x-amz-content-sha256"] = bodyHash
    request.headers["x-amz-security-token"] = credentials.sessionToken

    let headers = request.headers.sorted { $0.key < $1.key }
    let names = headers.map(\.key).joined(separator: ";")
    let lines = headers.map { "\($0):\($1)\n" }.joined()
    let canonical = [request.method, path, query, lines, names, bodyHash].joined(separator: "\n")
    let scopeParts = [String(time.prefix(8)), region, "s3", "aws4_request"]
    let scope = scopeParts.joined(separator: "/")
    let text =
      "AWS4-HMAC-SHA256\n\(time)\n\(scope)\n"
      + Digest.hex(Digest.sha256(Bytes(canonical.utf8)))
    let signature = (scopeParts + [text]).reduce(Bytes("AWS4\(credentials.secret)".utf8)) {
      Digest.hmac($1.utf8, key: $0)
    }
    request.headers["authorization"] =
      "AWS4-HMAC-SHA256 Credential=\(credentials.keyID)/\(scope), SignedHeaders=\(names), "
      + "Signature=\(Digest.hex(signature))"
  }
}
