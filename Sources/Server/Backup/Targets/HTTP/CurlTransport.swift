import ApusBase
import CApusCurl
import Synchronization

/// HTTP through libcurl, which keeps connections open and obeys `https_proxy` and `no_proxy`.
///
/// The library is loaded at run time. Debian's build needs more than 20 other libraries, so linking
/// it would slow every start of `apusctl`. They also add about 13 MB to the container image. The
/// static tarball cannot load libraries, and links a libcurl that is built with HTTP alone.
final class CurlTransport: HTTPTransport {
  private let caFile: String?
  private let cancellation: Cancellation
  private let library: CurlLibrary
  /// A handle owns its connections, and only one thread may use it at a time.
  private let idleHandles = Mutex<[CurlHandle]>([])

  /// - Parameter caFile: nil trusts the system's CAs.
  init(caFile: String?, cancellation: Cancellation) throws(TargetError) {
    self.caFile = caFile
    self.cancellation = cancellation
    library = try CurlLibrary.shared.get()
  }

  func send(_ request: HTTPRequest) throws(TargetError) -> HTTPResponse {
    guard !cancellation.isCancelled else { throw .cancelled }
    guard let handle = idleHandles.withLock({ $0.popLast() }) ?? CurlHandle(library) else {
      throw TargetError(.unreachable, "libcurl cannot create a handle")
    }
    defer { idleHandles.withLock { $0.append(handle) } }
    return try handle.perform(request, caFile: caFile, cancellation: cancellation)
  }
}

/// Unchecked, because the table of functions never changes once it is loaded.
private struct CurlLibrary: @unchecked Sendable {
  var functions = apus_curl()

  static let shared: Result<CurlLibrary, TargetError> = {
    var library = CurlLibrary()
    guard let reason = apus_curl_load(&library.functions) else { return .success(library) }
    return .failure(
      TargetError(
        .invalid,
        "s3:// URLs need libcurl. Install the package libcurl4 or libcurl: "
          + String(cString: reason)))
  }()
}

/// Unchecked, because ``CurlTransport`` lends a handle to one thread at a time.
private final class CurlHandle: @unchecked Sendable {
  private static let connectTimeoutSeconds = 10
  private static let localConnectTimeoutSeconds = 1
  private static let localTimeoutSeconds = 5

  private let curl: apus_curl
  private let easy: UnsafeMutableRawPointer

  init?(_ library: CurlLibrary) {
    guard let easy = library.functions.easy_init() else { return nil }
    curl = library.functions
    self.easy = easy
  }

  deinit { curl.easy_cleanup(easy) }

  func perform(
    _ request: HTTPRequest, caFile: String?, cancellation: Cancellation
  ) throws(TargetError) -> HTTPResponse {
    let transfer = Transfer(cancellation, stallTimeout: request.stallTimeout)
    // Without `Expect`, an upload takes one round trip less.
    let lines = request.headers.map { "\($0): \($1)" } + ["Expect:"]
    let headers = lines.reduce(nil) { curl.slist_append($0, $1) }
    defer {
      // This keeps the connections, and makes the handle forget the pointers that it was given.
      curl.easy_reset(easy)
      curl.slist_free_all(headers)
      withExtendedLifetime(transfer) {}
    }
    setLimits()
    if request.isLocal {
      set(CURLOPT_NOPROXY, "*")
      set(CURLOPT_CONNECTTIMEOUT, number: Self.localConnectTimeoutSeconds)
      set(CURLOPT_TIMEOUT, number: Self.localTimeoutSeconds)
    }
    set(CURLOPT_URL, request.url)
    set(CURLOPT_CUSTOMREQUEST, request.method)
    set(CURLOPT_USERAGENT, "apus/" + ProductVersion.apus)
    set(CURLOPT_HTTPHEADER, headers)
    set(CURLOPT_ERRORBUFFER, transfer.errorText)
    if let caFile {
      set(CURLOPT_CAINFO, caFile)
      set(CURLOPT_CAPATH, nil)
    }
    transfer.attach(to: easy, curl)
    let code = (request.body ?? []).withUnsafeBytes { body in
      if request.body != nil {
        // Without a pointer libcurl would read the body from standard input.
        body.isEmpty ? set(CURLOPT_COPYPOSTFIELDS, "") : set(CURLOPT_POSTFIELDS, body.baseAddress)
        set(CURLOPT_POSTFIELDSIZE, number: body.count)
      }
      return curl.easy_perform(easy)
    }
    guard code == CURLE_OK else { throw failure(code, of: transfer) }
    transfer.response.status = apus_curl_status(curl, easy)
    return transfer.response
  }

  private func setLimits() {
    set(CURLOPT_NOSIGNAL, number: 1)
    set(CURLOPT_CONNECTTIMEOUT, number: Self.connectTimeoutSeconds)
    // A cancelled transfer does not wait for a name lookup that hangs.
    set(apus_curl_quick_exit, number: 1)
  }

  private func failure(_ code: CURLcode, of transfer: Transfer) -> TargetError {
    if let reason = transfer.abortReason { return reason }
    if code == CURLE_WRITE_ERROR {
      let limit = NumberText.size(Int64(Transfer.bytesMax))
      return TargetError(.refused, "the response is longer than \(limit)")
    }
    var reason = String(cString: transfer.errorText)
    // The detailed text may quote the URL of a proxy with its password.
    if reason.isEmpty || reason.contains("@"), let general = curl.easy_strerror(code) {
      reason = String(cString: general)
    }
    guard [CURLE_PEER_FAILED_VERIFICATION, CURLE_SSL_CACERT_BADFILE].contains(code) else {
      return TargetError(.unreachable, reason)
    }
    return TargetError(.refused, reason + ". Check the S3 endpoint and the S3 CA file")
  }

  private func set(_ option: CURLoption, number: Int) {
    _ = apus_curl_set_number(curl, easy, option, number)
  }

  /// libcurl copies the value if the option takes a string.
  private func set(_ option: CURLoption, _ pointer: UnsafeRawPointer?) {
    _ = apus_curl_set_pointer(curl, easy, option, pointer)
  }
}

/// Collects what libcurl's callbacks deliver for one request.
private final class Transfer {
  static let bytesMax = 32_000_000

  var response = HTTPResponse()
  let errorText = UnsafeMutablePointer<CChar>.allocate(capacity: Int(CURL_ERROR_SIZE))
  private(set) var abortReason: TargetError?
  private let cancellation: Cancellation
  private var stall: StallDetector
  private var byteCount = 0

  init(_ cancellation: Cancellation, stallTimeout: Duration) {
    self.cancellation = cancellation
    stall = StallDetector(timeout: stallTimeout, start: .now)
    errorText.initialize(repeating: 0, count: Int(CURL_ERROR_SIZE))
  }

  deinit { errorText.deallocate() }

  func attach(to easy: UnsafeMutableRawPointer, _ curl: apus_curl) {
    apus_curl_set_callbacks(
      curl, easy, Unmanaged.passUnretained(self).toOpaque(),
      { start, _, count, context in
        Transfer.from(context)?.receive(start, count, isHeader: true) ?? 0
      },
      { start, _, count, context in
        Transfer.from(context)?.receive(start, count, isHeader: false) ?? 0
      },
      // libcurl calls this about once a second even while nothing is transferred.
      { context, _, _, _, sent in Transfer.from(context)?.goesOn(sent: Int(sent)) == true ? 0 : 1 })
  }

  private func goesOn(sent: Int) -> Bool {
    if cancellation.isCancelled {
      abortReason = .cancelled
    } else if stall.hasStalled(at: sent + byteCount, now: .now) {
      abortReason = TargetError(
        .unreachable, "no data was sent or received for \(stall.timeout.components.seconds) s")
    }
    return abortReason == nil
  }

  private static func from(_ context: UnsafeMutableRawPointer?) -> Transfer? {
    context.map { Unmanaged<Transfer>.fromOpaque($0).takeUnretainedValue() }
  }

  /// Returns `count`, or zero to end the transfer.
  private func receive(_ start: UnsafeRawPointer?, _ count: Int, isHeader: Bool) -> Int {
    byteCount += count
    guard byteCount <= Self.bytesMax else { return 0 }
    let bytes = UnsafeRawBufferPointer(start: start, count: count)
    if !isHeader {
      response.body += bytes
    } else if let (name, value) = String(decoding: bytes, as: UTF8.self).cut(at: ":") {
      response.headers[name.lowercased()] = value
    }
    return count
  }
}
