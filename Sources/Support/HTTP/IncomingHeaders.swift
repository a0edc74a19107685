import ApusBase
import CApusNGHTTP2

/// The header block being received. HTTP/2 sends one block at a time, and nearly always in one
/// piece, so all sessions of a thread share one instance and its buffers.
///
/// It also validates requests (RFC 9113, 8.2 and 8.3). nghttp2's validation is off because it
/// rejects an invalid `:authority`, in which etcd's clients send URLs, socket paths and lists of
/// endpoints.
struct IncomingHeaders {
  enum Timeout { case none, nanoseconds(UInt64), malformed(String) }
  enum Encoding { case known(MessageEncoding), unknown(String) }

  private(set) var path: [UInt8] = []
  private(set) var method: [UInt8] = []
  private(set) var contentType: [UInt8] = []
  private(set) var isPOST = false
  private(set) var isGRPC = false
  private(set) var isTooLarge = false
  private(set) var isMalformed = false
  /// Between ``begin()`` and ``end()``.
  private(set) var isIncomplete = false
  private(set) var timeout = Timeout.none
  private(set) var encoding = Encoding.known(.identity)
  private(set) var fields = HeaderFields()
  /// The number of bytes of ``fields`` that belong to the current block.
  private var fieldBytes = 0
  private var listBytes = 0
  private var pseudoFields: PseudoFields = []
  private var hasRegularFields = false

  private struct PseudoFields: OptionSet {
    let rawValue: UInt8
    static let path = Self(rawValue: 1)
    static let method = Self(rawValue: 2)
    static let scheme = Self(rawValue: 4)
    static let authority = Self(rawValue: 8)
    static let required: Self = [.path, .method, .scheme]
  }

  mutating func begin() {
    if !contentType.isEmpty { contentType = [] }
    isPOST = false
    isGRPC = false
    isTooLarge = false
    isMalformed = false
    isIncomplete = true
    timeout = .none
    encoding = .known(.identity)
    fieldBytes = 0
    listBytes = 0
    pseudoFields = []
    hasRegularFields = false
  }

  /// The block is complete.
  mutating func end() {
    isIncomplete = false
    fields.truncate(at: fieldBytes)
    if !pseudoFields.isSuperset(of: .required) { isMalformed = true }
  }

  mutating func add(
    name: UnsafeBufferPointer<UInt8>, value: UnsafeBufferPointer<UInt8>, listBytesMax: Int
  ) {
    // The size of a header list as HTTP/2 counts it: 32 bytes of overhead per field.
    listBytes += name.count + value.count + 32
    guard listBytes <= listBytesMax else {
      isTooLarge = true
      return
    }
    if !value.isValidFieldValue { isMalformed = true }
    if name.first == UInt8(ascii: ":") {
      addPseudo(name: name, value: value)
    } else {
      hasRegularFields = true
      addRegular(name: name, value: value)
    }
  }

  private mutating func addPseudo(
    name: UnsafeBufferPointer<UInt8>, value: UnsafeBufferPointer<UInt8>
  ) {
    let field: PseudoFields
    switch name.count {
    case 5 where name.equals(":path"):
      field = .path
      path.assign(value)
    case 7 where name.equals(":method"):
      field = .method
      method.assign(value)
      isPOST = value.equals("POST")
    case 7 where name.equals(":scheme"): field = .scheme
    case 10 where name.equals(":authority"):
      field = .authority
      fields.write(name: name, value: value, at: &fieldBytes)
    default: return isMalformed = true
    }
    if hasRegularFields || !pseudoFields.insert(field).inserted { isMalformed = true }
  }

  private mutating func addRegular(
    name: UnsafeBufferPointer<UInt8>, value: UnsafeBufferPointer<UInt8>
  ) {
    switch name.count {
    case 2 where name.equals("te"): break
    case 12 where name.equals("content-type"): addContentType(name: name, value: value)
    case 12 where name.equals("grpc-timeout"): addTimeout(value)
    case 13 where name.equals("grpc-encoding"): addEncoding(value)
    case 20 where name.equals("grpc-accept-encoding"): break
    default:
      if nghttp2_check_header_name(name.baseAddress, name.count) == 0 || name.isConnectionField {
        isMalformed = true
      }
      fields.write(name: name, value: value, at: &fieldBytes)
    }
  }

  private mutating func addContentType(
    name: UnsafeBufferPointer<UInt8>, value: UnsafeBufferPointer<UInt8>
  ) {
    isGRPC = value.isGRPCContentType
    if !isGRPC {
      contentType.append(contentsOf: value)
      fields.write(name: name, value: value, at: &fieldBytes)
    }
  }

  private mutating func addTimeout(_ value: UnsafeBufferPointer<UInt8>) {
    if let nanoseconds = GRPCTimeout.parse(value) {
      timeout = .nanoseconds(nanoseconds)
    } else {
      timeout = .malformed(String(decoding: value, as: UTF8.self))
    }
  }

  /// Stores `grpc-timeout` as an ordinary field, because it has no special meaning in plain HTTP.
  mutating func keepTimeout() {
    let value: [UInt8]
    switch timeout {
    case .none: return
    case .nanoseconds(let nanoseconds):
      value = Array(GRPCTimeout.format(nanoseconds: nanoseconds).utf8)
    case .malformed(let text): value = Array(text.utf8)
    }
    Array("grpc-timeout".utf8).withUnsafeBufferPointer { name in
      value.withUnsafeBufferPointer { fields.write(name: name, value: $0, at: &fieldBytes) }
    }
  }

  private mutating func addEncoding(_ value: UnsafeBufferPointer<UInt8>) {
    if value.equals("gzip") {
      encoding = .known(.gzip)
    } else if value.equals("identity") || value.isEmpty {
      encoding = .known(.identity)
    } else {
      encoding = .unknown(String(decoding: value, as: UTF8.self))
    }
  }
}

extension [UInt8] {
  /// Copies `value` only if it differs, because most requests repeat the previous request's value.
  fileprivate mutating func assign(_ value: UnsafeBufferPointer<UInt8>) {
    guard withUnsafeBytes({ $0.compare(.init(value)) }) != 0 else { return }
    removeAll(keepingCapacity: true)
    append(contentsOf: value)
  }
}

extension UnsafeBufferPointer<UInt8> {
  /// nghttp2 looks at each byte, so it gets only what follows the words of printable ASCII.
  var isValidFieldValue: Bool {
    guard let baseAddress else { return true }
    var checked = 0
    while count &- checked >= 4 {
      let word = UnsafeRawPointer(baseAddress + checked).loadUnaligned(as: UInt32.self)
      // The lowest byte outside 0x20...0x7e sets its top bit in the difference or in the sum.
      guard ((word &- 0x2020_2020) | (word &+ 0x0101_0101)) & 0x8080_8080 == 0 else { break }
      checked &+= 4
    }
    return checked == count
      || nghttp2_check_header_value(baseAddress + checked, count - checked) != 0
  }

  /// Names of fields that say something about an HTTP/1 connection, and have no place in HTTP/2.
  fileprivate var isConnectionField: Bool {
    switch count {
    case 7: equals("upgrade")
    case 10: equals("connection") || equals("keep-alive")
    case 16: equals("proxy-connection")
    case 17: equals("transfer-encoding")
    default: false
    }
  }
}
