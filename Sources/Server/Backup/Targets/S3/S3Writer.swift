import ApusBase

/// Sends a small object in one request, and a larger one as a multipart upload.
final class S3Writer: ObjectWriter {
  /// All parts but the last have this size, because some servers require equal parts.
  static let partBytes = 8 << 20
  /// S3's limit.
  private static let partsMax = 10_000
  /// A completion can take several minutes (Amazon S3 API Reference, CompleteMultipartUpload), and
  /// some servers send nothing meanwhile (github.com/versity/versitygw/issues/423).
  private static let completionStallTimeout: Duration = .seconds(300)

  private let name: String
  private let client: S3Client
  private var buffer = Bytes()
  private var uploadID: String?
  private var partTags: [String] = []
  private var isOpen = true

  init(_ name: String, client: S3Client) {
    self.name = name
    self.client = client
  }

  /// Frees the parts of an upload that was not completed. If this fails, only a lifecycle rule of
  /// the bucket frees them.
  deinit {
    guard let uploadID else { return }
    let abort = S3Request(method: "DELETE", name: name, query: ["uploadId": uploadID])
    _ = try? client.send(abort, retries: false)
  }

  func write(_ bytes: Bytes) throws(TargetError) {
    try close()
    var rest = bytes[...]
    while !rest.isEmpty {
      if buffer.count == Self.partBytes { try sendPart() }
      let piece = rest.prefix(Self.partBytes - buffer.count)
      buffer += piece
      rest = rest.dropFirst(piece.count)
    }
    isOpen = true
  }

  func finish() throws(TargetError) {
    try close()
    guard let uploadID else {
      _ = try client.create(S3Request(method: "PUT", name: name, headers: encryption, body: buffer))
      return
    }
    try sendPart()
    try complete(uploadID)
  }

  /// For the request that begins an object. Parts inherit it (Amazon S3 API Reference, UploadPart).
  private var encryption: [String: String] {
    guard let key = client.location.kmsKeyID else { return [:] }
    return [
      "x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": key,
    ]
  }

  /// Only a write that succeeds opens the writer again, so a part can never be left out.
  private func close() throws(TargetError) {
    guard isOpen else { throw .closed(name) }
    isOpen = false
  }

  private func sendPart() throws(TargetError) {
    guard partTags.count < Self.partsMax else {
      let limit = NumberText.size(Int64(Self.partsMax * Self.partBytes))
      throw TargetError(.refused, "\(name) exceeds \(limit), the limit for a file in S3")
    }
    let query = ["uploadId": try startedUpload(), "partNumber": "\(partTags.count + 1)"]
    let request = S3Request(method: "PUT", name: name, query: query, body: buffer)
    guard let tag = try client.send(request).headers["etag"] else {
      throw client.malformedResponse(to: request)
    }
    partTags.append(tag)
    buffer = []
  }

  private func startedUpload() throws(TargetError) -> String {
    if let uploadID { return uploadID }
    let request = S3Request(
      method: "POST", name: name, query: ["uploads": ""], headers: encryption, body: [])
    uploadID = try client.document("InitiateMultipartUploadResult", for: request)["UploadId"]?.text
    guard let uploadID else { throw client.malformedResponse(to: request) }
    return uploadID
  }

  private func complete(_ uploadID: String) throws(TargetError) {
    let parts = partTags.enumerated().map { index, tag in
      let escaped = tag.replacing("&", with: "&amp;").replacing("<", with: "&lt;")
      return "<Part><PartNumber>\(index + 1)</PartNumber><ETag>\(escaped)</ETag></Part>"
    }
    let request = S3Request(
      method: "POST", name: name, query: ["uploadId": uploadID],
      body: Bytes("<CompleteMultipartUpload>\(parts.joined())</CompleteMultipartUpload>".utf8),
      stallTimeout: Self.completionStallTimeout)
    do throws(TargetError) {
      guard let response = try client.create(request) else { return }
      guard XMLElement.root(of: response.body)?.name == "CompleteMultipartUploadResult" else {
        throw client.malformedResponse(to: request)
      }
      self.uploadID = nil
    } catch {
      // If the response to an attempt that succeeded was lost, the next one finds no upload.
      let probe = S3Request(method: "GET", name: name, headers: ["range": "bytes=0-0"])
      guard (try? client.send(probe, retries: false))?.status == 206 else { throw error }
    }
  }
}
