import ApusBase

/// Keeps objects below a prefix of an S3 bucket.
struct S3Target: BackupTarget {
  let client: S3Client

  var description: String { client.location.description }

  func create(_ name: String) throws(TargetError) -> any ObjectWriter {
    try ObjectName.check(name)
    return S3Writer(name, client: client)
  }

  func open(_ name: String) throws(TargetError) -> any ObjectReader {
    try ObjectName.check(name)
    return try S3Reader(name, client: client)
  }

  func delete(_ name: String) throws(TargetError) {
    try ObjectName.check(name)
    do { _ = try client.send(S3Request(method: "DELETE", name: name)) } catch {
      // Unlike Amazon, some servers report an object that does not exist.
      guard error.kind == .missing else { throw error }
    }
  }

  func cancel() { client.cancellation.cancel() }

  func list(prefix: String, recursive: Bool) throws(TargetError) -> TargetListing {
    // Without URL encoding, one foreign key with a control character would make the XML malformed.
    var request = S3Request(
      method: "GET", name: nil,
      query: ["list-type": "2", "encoding-type": "url", "prefix": client.location.prefix + prefix])
    if !recursive { request.query["delimiter"] = "/" }
    var listing = TargetListing()
    while true {
      let page = try client.document("ListBucketResult", for: request)
      add(page, to: &listing)
      guard page["IsTruncated"]?.text == "true" else { return listing.sorted() }
      guard let token = page["NextContinuationToken"]?.text,
        request.query.updateValue(token, forKey: "continuation-token") != token
      else { throw client.malformedResponse(to: request) }
    }
  }

  /// Leaves out keys that are not valid names, such as the folder markers of consoles.
  private func add(_ page: XMLElement, to listing: inout TargetListing) {
    let isEncoded = page["EncodingType"]?.text == "url"
    let prefix = client.location.prefix.utf8
    func name(_ element: XMLElement?) -> String? {
      guard let text = element?.text else { return nil }
      let key = isEncoded ? PercentCoding.decode(text.utf8, plusIsBlank: true) : text
      return key.utf8.starts(with: prefix) ? String(key.utf8.dropFirst(prefix.count)) : nil
    }
    for entry in page.all("Contents") {
      guard let name = name(entry["Key"]), ObjectName.isValid(name) else { continue }
      let byteCount = Int64(entry["Size"]?.text ?? "") ?? 0
      let time = entry["LastModified"].flatMap { TimeText.timestamp($0.text) }
      listing.objects.append(StoredObject(name: name, byteCount: byteCount, time: time))
    }
    listing.folders += page.all("CommonPrefixes").compactMap { name($0["Prefix"]) }
      .filter { ObjectName.isValid(String($0.dropLast())) }
  }
}

/// Reads an object in ranges, so that a broken connection costs only the current range.
final class S3Reader: ObjectReader {
  private static let rangeBytes = 8 << 20

  private let name: String
  private let client: S3Client
  private var unread: Bytes?
  private var offset = 0
  private var isAtEnd = false

  /// Requests the first range at once, to find out whether the object exists.
  init(_ name: String, client: S3Client) throws(TargetError) {
    self.name = name
    self.client = client
    unread = try nextRange()
  }

  func read() throws(TargetError) -> Bytes? {
    if let first = unread.take() { return first }
    return try nextRange()
  }

  private func nextRange() throws(TargetError) -> Bytes? {
    guard !isAtEnd else { return nil }
    // An empty object has no range that can be satisfied.
    let request = S3Request(
      method: "GET", name: name,
      headers: ["range": "bytes=\(offset)-\(offset + Self.rangeBytes - 1)"],
      expectedStatuses: offset == 0 ? [416] : [])
    let response = try client.send(request)
    if response.status != 206, offset == 0 {
      isAtEnd = true
      return response.status == 416 || response.body.isEmpty ? nil : response.body
    }
    let end = offset + response.body.count
    guard let (range, total) = response.headers["content-range"]?.cut(at: "/"),
      range == "bytes \(offset)-\(end - 1)", end > offset, let byteCount = Int(total)
    else { throw client.malformedResponse(to: request) }
    (offset, isAtEnd) = (end, end >= byteCount)
    return response.body
  }
}
