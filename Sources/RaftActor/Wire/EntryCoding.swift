public import ApusBase

// Entry: type 1, term 2, index 3, data 4.
extension Entry: WireMessage {
  public var encodedCount: Int {
    headerCount + data.count
  }

  @inline(__always) private var headerCount: Int {
    FieldSize.integer(kind.rawValue) + FieldSize.integer(term) + FieldSize.integer(index)
      + (data.isEmpty ? 0 : 1 + ProtobufWriter.varintCount(UInt64(data.count)))
  }

  /// Calls `body` with everything that stands before the data itself.
  ///
  /// The log and the streams put the data behind it with one copy, so that an entry is never
  /// assembled in a buffer of its own.
  @inline(__always)
  func withHeader<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
    FieldOutput.onStack({ writeHeader(to: &$0) }, use: body)
  }

  @inline(__always)
  private func writeHeader(to output: inout FieldOutput) {
    output.integer(1, kind.rawValue)
    output.integer(2, term)
    output.integer(3, index)
    if !data.isEmpty { output.lengthPrefix(4, data.count) }
  }

  /// Puts its length in front, as the msgapp stream wants it.
  func encodeWithLength(into writer: inout ProtobufWriter) {
    FieldOutput.onStack { output in
      output.raw(bigEndian: UInt64(encodedCount))
      writeHeader(to: &output)
    } use: {
      writer.raw($0)
    }
    data.withUnsafeBytes { writer.raw($0) }
  }

  public func encode(into writer: inout ProtobufWriter) {
    withHeader { writer.raw($0) }
    data.withUnsafeBytes { writer.raw($0) }
  }

  public init(decoding buffer: UnsafeRawBufferPointer) throws(WireError) {
    self.init(term: 0, index: 0)
    var reader = WireReader(buffer, "Entry")
    while let field = try reader.next() {
      switch field.number {
      case 1:
        let value = try field.uint64()
        guard let kind = Kind(rawValue: value) else { throw .unknownKind("Entry", value) }
        self.kind = kind
      case 2: term = try field.uint64()
      case 3: index = try field.uint64()
      case 4: data = try field.bytes()
      default: break
      }
    }
  }
}
