import ApusBase
import ApusHTTP

#if canImport(CApusLLHTTP)
  import CApusLLHTTP
#else
  import CApusHTTPParser
#endif

/// The C parser with its callbacks turned into events. Server and client codec wrap it.
final class HTTP1Parser {
  enum Event {
    case head
    case body(UnsafeRawBufferPointer)
    case end
  }
  enum Role { case server, client }

  /// The head last completed.
  private(set) var url: [UInt8] = []
  private(set) var reason: [UInt8] = []
  private(set) var headers: [HTTPField] = []
  private(set) var keepAlive = true
  private(set) var isInMessage = false

  private let parser: UnsafeMutablePointer<LibraryParser>
  private var settings: LibraryCallbacks
  private let headBytesMax: Int
  private let isServer: Bool
  private var headBytes = 0
  private var name: [UInt8] = []
  private var value: [UInt8] = []
  private var isReadingValue = false
  private var isInTrailers = false
  private var isInformational = false
  /// The last message of the connection is complete: what follows is not looked at.
  private var isOver = false
  private var failure: HTTP1Error?
  private var handler: ((Event) -> Void)?

  init(role: Role, headBytesMax: Int) {
    self.headBytesMax = headBytesMax
    isServer = role == .server
    parser = .allocate(capacity: 1)
    settings = HTTP1Callbacks.settings()
    parser.start(isServer: isServer)
    parser.pointee.data = Unmanaged.passUnretained(self).toOpaque()
  }

  deinit {
    parser.deallocate()
  }

  var method: String { parser.method }
  var status: Int { Int(parser.pointee.status_code) }
  var minorVersion: Int { Int(parser.pointee.http_minor) }

  /// Parses `bytes`, or the end of the connection if they are empty.
  func execute(
    _ bytes: UnsafeRawBufferPointer, _ handler: (Event) -> Void
  ) throws(HTTP1Error) {
    precondition(self.handler == nil, "the codec was entered from its own event")
    if let failure { throw failure }
    if isOver { return }
    let start = bytes.baseAddress?.assumingMemoryBound(to: CChar.self)
    let error = withoutActuallyEscaping(handler) { handler in
      self.handler = handler
      defer { self.handler = nil }
      // Pass a valid pointer even for empty input.
      return parser.parse(start ?? Self.nothing, count: bytes.count, callbacks: &settings)
    }
    if isOver { return }
    failure = failure ?? error
    if let failure { throw failure }
  }

  nonisolated(unsafe) private static let nothing = UnsafePointer<CChar>(
    OpaquePointer(("" as StaticString).utf8Start))

  // MARK: Callbacks; false stops the parser.

  func onBegin() {
    isInMessage = true
    isInTrailers = false
    isReadingValue = false
    headBytes = 0
    url.removeAll(keepingCapacity: true)
    reason.removeAll(keepingCapacity: true)
    name.removeAll(keepingCapacity: true)
    value.removeAll(keepingCapacity: true)
    headers = []
  }

  private func count(_ bytes: UnsafeBufferPointer<UInt8>) -> Bool {
    headBytes += bytes.count
    if headBytes > headBytesMax { failure = .headTooLarge }
    return failure == nil
  }

  func onURL(_ bytes: UnsafeBufferPointer<UInt8>) -> Bool {
    url.append(contentsOf: bytes)
    return count(bytes)
  }

  func onReason(_ bytes: UnsafeBufferPointer<UInt8>) -> Bool {
    reason.append(contentsOf: bytes)
    return count(bytes)
  }

  func onName(_ bytes: UnsafeBufferPointer<UInt8>) -> Bool {
    if isReadingValue { completeField() }
    name.append(contentsOf: bytes)
    return count(bytes)
  }

  func onValue(_ bytes: UnsafeBufferPointer<UInt8>) -> Bool {
    isReadingValue = true
    value.append(contentsOf: bytes)
    return count(bytes)
  }

  private func completeField() {
    // Fields after a chunked body are checked for size and dropped.
    if !isInTrailers, !name.isEmpty {
      // The parser takes blanks off the front only.
      while let last = value.last, last == 32 || last == 9 { value.removeLast() }
      headers.append(
        HTTPField(
          String(decoding: name, as: UTF8.self), String(decoding: value, as: UTF8.self)))
    }
    name.removeAll(keepingCapacity: true)
    value.removeAll(keepingCapacity: true)
    isReadingValue = false
  }

  /// Returns what the library wants to know: 0 = go on, 1 = there is no body whatever the headers say,
  /// -1 = stop.
  func onHeadersComplete() -> Int32 {
    guard parser.pointee.http_major == 1 else {
      failure = .malformed("unsupported protocol version")
      return -1
    }
    completeField()
    isInTrailers = true
    headBytes = 0
    // A request to switch protocols is treated as the plain request it also is.
    parser.pointee.upgrade = 0
    keepAlive = parser.keepsAlive
    isInformational = !isServer && (100..<200).contains(status)
    if isInformational { return 0 }
    handler?(.head)
    return 0
  }

  func onBody(_ bytes: UnsafeRawBufferPointer) {
    handler?(.body(bytes))
  }

  /// Returns whether another message may follow.
  func onComplete() -> Bool {
    isInMessage = false
    guard !isInformational else { return true }
    isOver = !keepAlive
    handler?(.end)
    return !isOver
  }
}

/// What the library calls, inside `execute` of the parser that is its data.
private enum HTTP1Callbacks {
  static func settings() -> LibraryCallbacks {
    var settings = LibraryCallbacks()
    settings.on_message_begin = { raw in
      HTTP1Callbacks.owner(raw)?.onBegin()
      return 0
    }
    settings.on_url = { raw, at, count in
      HTTP1Callbacks.result(HTTP1Callbacks.owner(raw)?.onURL(HTTP1Callbacks.bytes(at, count)))
    }
    settings.on_status = { raw, at, count in
      HTTP1Callbacks.result(HTTP1Callbacks.owner(raw)?.onReason(HTTP1Callbacks.bytes(at, count)))
    }
    settings.on_header_field = { raw, at, count in
      HTTP1Callbacks.result(HTTP1Callbacks.owner(raw)?.onName(HTTP1Callbacks.bytes(at, count)))
    }
    settings.on_header_value = { raw, at, count in
      HTTP1Callbacks.result(HTTP1Callbacks.owner(raw)?.onValue(HTTP1Callbacks.bytes(at, count)))
    }
    settings.on_headers_complete = { raw in
      HTTP1Callbacks.owner(raw)?.onHeadersComplete() ?? -1
    }
    settings.on_body = { raw, at, count in
      HTTP1Callbacks.owner(raw)?.onBody(UnsafeRawBufferPointer(start: at, count: count))
      return 0
    }
    settings.on_message_complete = { raw in
      HTTP1Callbacks.result(HTTP1Callbacks.owner(raw)?.onComplete())
    }
    return settings
  }

  private static func owner(_ raw: UnsafeMutablePointer<LibraryParser>?) -> HTTP1Parser? {
    guard let data = raw?.pointee.data else { return nil }
    return Unmanaged<HTTP1Parser>.fromOpaque(data).takeUnretainedValue()
  }

  private static func bytes(
    _ start: UnsafePointer<CChar>?, _ count: Int
  ) -> UnsafeBufferPointer<UInt8> {
    UnsafeRawBufferPointer(start: start, count: count).bindMemory(to: UInt8.self)
  }

  private static func result(_ isFine: Bool?) -> Int32 {
    isFine ?? false ? 0 : 1
  }
}
