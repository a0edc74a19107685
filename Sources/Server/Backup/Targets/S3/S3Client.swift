import ApusBase
import Synchronization

struct S3Request {
  let method: String
  /// The object; nil for the bucket.
  let name: String?
  var query: [String: String] = [:]
  var headers: [String: String] = [:]
  var body: Bytes?
  var stallTimeout = HTTPRequest.usualStallTimeout
  /// Selects the failures that the caller handles.
  var isExpected: @Sendable (ServiceFailure) -> Bool = { _ in false }
}

/// Signs and sends requests to one bucket, and repeats those that fail for a transient reason.
final class S3Client: Sendable {
  /// The delays before the second and later attempts, before jitter.
  static let backoff: [Duration] = [200, 400, 800, 1600].map { .milliseconds($0) }
  /// About two minutes in all.
  static let longBackoff: [Duration] = Array(repeating: .seconds(4), count: 30)

  let location: S3Location
  let cancellation: Cancellation
  private let transport: any HTTPTransport
  private let credentials: CredentialSource
  private let delays: [Duration]
  private let hasConditionalWrites = Atomic(true)
  private let laterDelays: [Duration]
  private let hasResponded = Atomic(false)

  /// `laterDelays` apply only once the server has responded, so that a wrong endpoint fails soon.
  init(
    _ location: S3Location, environment: [String: String], transport: any HTTPTransport,
    cancellation: Cancellation, delays: [Duration] = S3Client.backoff, laterDelays: [Duration] = []
  ) {
    self.location = location
    self.cancellation = cancellation
    self.transport = transport
    self.delays = delays
    self.laterDelays = laterDelays
    credentials = CredentialSource(
      environment: environment, tokenService: location.tokenService,
      isAmazon: location.address.isAmazon, transport: transport)
  }

  func send(_ request: S3Request, retries: Bool = true) throws(TargetError) -> HTTPResponse {
    var delays = retries ? (delays + laterDelays)[...] : []
    while true {
      do { return try attempt(request) } catch {
        let mayWait = delays.count > laterDelays.count || hasResponded.load(ordering: .relaxed)
        guard error.kind == .unreachable, mayWait, let delay = delays.popFirst() else {
          throw error.prefixed(describe(request))
        }
        try cancellation.sleep(delay.scaled(by: .random(in: 0.75...1.25)))
      }
    }
  }

  /// Sends a request whose response is a document with the given root element.
  func document(_ root: String, for request: S3Request) throws(TargetError) -> XMLElement {
    guard let document = XMLElement.root(of: try send(request).body), document.name == root else {
      throw malformedResponse(to: request)
    }
    return document
  }

  /// Sends a request that creates an object, unless the object exists.
  ///
  /// - Returns: nil if the object exists.
  func create(_ request: S3Request) throws(TargetError) -> HTTPResponse? {
    let isMultipart = request.query["uploadId"] != nil
    if hasConditionalWrites.load(ordering: .relaxed) {
      var conditional = request
      conditional.headers["if-none-match"] = "*"
      conditional.isExpected = { ConditionFailure($0, isMultipart: isMultipart) != nil }
      let response = try send(conditional)
      switch ConditionFailure(ServiceFailure(response), isMultipart: isMultipart) {
      case nil: return response
      case .exists: return nil
      case .uploadIsVoid:
        throw TargetError(
          .unreachable, "the upload met a conflicting request, and must begin again"
        )
        .prefixed(describe(request))
      case .unsupported:
        if !isMultipart { hasConditionalWrites.store(false, ordering: .relaxed) }
      }
    }
    // Replacing an object is harmless, because its name determines its content.
    return try send(request)
  }

  func malformedResponse(to request: S3Request) -> TargetError {
    TargetError(.refused, "the response is not that of an S3 server. Check the S3 endpoint")
      .prefixed(describe(request))
  }

  private func describe(_ request: S3Request) -> String {
    "\(request.method) \(location)\(request.name ?? "") at \(location.address.origin)"
  }

  private func attempt(_ request: S3Request, renews: Bool = true) throws(TargetError)
    -> HTTPResponse
  {
    let used = try credentials.current()
    let response = try transport.send(signed(request, with: used))
    hasResponded.store(true, ordering: .relaxed)
    // The completion of an upload can fail after its status 200 was sent, or end among its blanks.
    if request.method == "POST", response.status == 200,
      response.body.allSatisfy({ $0 <= UInt8(ascii: " ") })
    {
      throw TargetError(.unreachable, "the response has ended before its document")
    }
    let failedLate = request.method == "POST" && XMLElement.root(of: response.body)?.name == "Error"
    if (200..<300).contains(response.status), !failedLate { return response }
    let failure = ServiceFailure(response)
    if request.isExpected(failure) { return response }
    let error = failure.error(hiding: used.secrets, region: location.region)
    guard renews, failure.mayConcernCredentials else { throw error }
    // The credentials may have been rotated since they were read.
    credentials.forget()
    guard try credentials.current() != used else { throw error }
    return try attempt(request, renews: false)
  }

  private func signed(_ request: S3Request, with credentials: Credentials) -> HTTPRequest {
    let (path, query) = (location.path(of: request.name), PercentCoding.encode(request.query))
    var signed = HTTPRequest(
      method: request.method,
      url: location.address.origin + path + (query.isEmpty ? "" : "?" + query),
      headers: request.headers, body: request.body, stallTimeout: request.stallTimeout)
    signed.headers["host"] = location.address.host
    if request.body != nil { signed.headers["content-type"] = "application/octet-stream" }
    // A bucket with an Object Lock period refuses objects and parts without a checksum header
    // (Amazon S3 API Reference, PutObject). Unlike `x-amz-checksum-*`, all servers know this one.
    if request.method == "PUT" {
      signed.headers["content-md5"] = Digest.md5(request.body ?? [])?.base64
    }
    SignatureV4(credentials: credentials, region: location.region)
      .sign(&signed, path: path, query: query, at: WallClock.seconds)
    return signed
  }
}
