public import ApusBase

/// The fields of an encoded etcdserverpb.PutRequest, located inside its bytes.
///
/// Read by hand, since every put is read once by the member that takes it and once by every member that
/// applies it; swift-protobuf would allocate its contents each time.
public struct PutFields: Equatable, Sendable {
  public internal(set) var key = 0..<0
  public internal(set) var value = 0..<0
  public internal(set) var lease: LeaseID = 0
  public internal(set) var prevKv = false
  public internal(set) var ignoreValue = false
  public internal(set) var ignoreLease = false

  init() {}

  /// Reads the fields; unknown ones are skipped.
  public init(parsing request: UnsafeRawBufferPointer) throws(ProtobufError) {
    try self.init(reading: ProtobufReader(request))
  }

  init(reading reader: ProtobufReader) throws(ProtobufError) {
    var reader = reader
    while let field = try reader.next() {
      switch field.number {
      case 1: key = try field.range()
      case 2: value = try field.range()
      case 3: lease = try field.int64()
      case 4: prevKv = try field.bool()
      case 5: ignoreValue = try field.bool()
      case 6: ignoreLease = try field.bool()
      default: break
      }
    }
  }

  /// The checks that need no state.
  ///
  /// - Throws: `keyNotProvided`, `valueProvided`, `leaseProvided`, in this order.
  public func validate() throws(KVError) {
    if key.isEmpty { throw .keyNotProvided }
    if ignoreValue && !value.isEmpty { throw .valueProvided }
    if ignoreLease && lease != 0 { throw .leaseProvided }
  }
}

/// A put, as it is applied. Its key and value stay in the request, so decoding it allocates nothing,
/// and copying it retains one array.
public struct PutOperation: Sendable {
  let bytes: Bytes
  let fields: PutFields

  /// A copy of the key. ``withKey(_:)`` makes none.
  public var key: Bytes { withKey { Bytes($0) } }
  public var value: ArraySlice<UInt8> { bytes[fields.value] }
  public var lease: LeaseID { fields.lease }
  public var prevKv: Bool { fields.prevKv }
  public var ignoreValue: Bool { fields.ignoreValue }
  public var ignoreLease: Bool { fields.ignoreLease }

  @inline(__always)
  public func withKey<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
    bytes.withBuffer(at: fields.key, body)
  }
}

extension PutOperation {
  /// Reads an encoded etcdserverpb.PutRequest.
  ///
  /// - Parameter range: where it lies, if it is only a part of `bytes`.
  @inline(__always)
  public init(decoding bytes: Bytes, at range: Range<Int>? = nil) throws(ProtobufError) {
    fields = try bytes.withBuffer { (buffer) throws(ProtobufError) in
      try PutFields(reading: ProtobufReader(buffer, at: range ?? buffer.indices))
    }
    self.bytes = bytes
  }
}

extension PutOperation: Equatable {
  public static func == (left: Self, right: Self) -> Bool {
    (left.key, left.value, left.lease, left.prevKv, left.ignoreValue, left.ignoreLease)
      == (right.key, right.value, right.lease, right.prevKv, right.ignoreValue, right.ignoreLease)
  }
}
