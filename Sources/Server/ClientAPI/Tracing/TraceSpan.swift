import ApusBase
import ApusConfiguration

/// A span and its OTLP encoding. The field numbers are those of opentelemetry/proto/trace/v1.
struct TraceSpan {
  typealias Attribute = (name: String, value: Value)

  enum Value {
    case text(String)
    case number(Int64)
    case flag(Bool)

    /// A protobuf string must be UTF-8, or the collector refuses the whole batch.
    static func key(_ key: some Sequence<UInt8>) -> Value {
      .text(String(escaping: key.prefix(textMax)))
    }
  }

  /// Clients choose keys and names, so longer ones are cut.
  fileprivate static let textMax = 256

  let name: String
  let id: UInt64
  let parent: TraceContext
  /// By the ``WallClock``.
  let start: Duration
  let took: Duration
  var isServer = false
  var failure: String?
  var attributes: [Attribute] = []

  /// Writes one element of `ScopeSpans.spans`.
  func encode(into writer: inout ProtobufWriter, limits: TracingVariables) {
    let kept = attributes.prefix(limits.attributesMax)
    writer.message(2) { span in
      span.identifier(1, parent.trace)
      span.identifier(2, id)
      span.field(3, parent.state.utf8)
      span.identifier(4, parent.span)
      span.field(5, name.utf8)
      span.field(6, always: isServer ? 2 : 1)  // SPAN_KIND_SERVER, SPAN_KIND_INTERNAL
      span.time(7, start)
      span.time(8, start + took)
      span.attributes(9, kept, textMax: min(Self.textMax, limits.attributeLengthMax))
      span.field(10, UInt64(attributes.count - kept.count))
      guard let failure else { return }
      span.message(15) { status in
        status.text(2, failure)
        status.field(3, always: 2)  // STATUS_CODE_ERROR
      }
    }
  }

  /// Wraps encoded spans in an `ExportTraceServiceRequest`.
  static func exportRequest(_ spans: Bytes, resource: [Attribute]) -> Bytes {
    var request = ProtobufWriter()
    request.message(1) { resourceSpans in
      resourceSpans.message(1) { $0.attributes(1, resource[...], textMax: .max) }
      resourceSpans.message(2) { scopeSpans in
        scopeSpans.message(1) { scope in
          scope.text(1, "apus")
          scope.text(2, ProductVersion.apus)
        }
        scopeSpans.raw(spans)
      }
    }
    return request.bytes
  }
}

extension ProtobufWriter {
  fileprivate mutating func message(_ number: Int, _ write: (inout ProtobufWriter) -> Void) {
    var inner = ProtobufWriter(reserving: 128)
    write(&inner)
    field(number, always: inner.bytes)
  }

  fileprivate mutating func text(_ number: Int, _ text: String, max: Int = TraceSpan.textMax) {
    field(number, always: Substring(text.unicodeScalars.prefix(max)).utf8)
  }

  fileprivate mutating func identifier(_ number: Int, _ id: some FixedWidthInteger) {
    if id != 0 { withUnsafeBytes(of: id.bigEndian) { field(number, $0) } }
  }

  /// Nanoseconds as a `fixed64`.
  fileprivate mutating func time(_ number: UInt64, _ time: Duration) {
    varint(number << 3 | 1)
    withUnsafeBytes(of: time.nanoseconds.littleEndian) { raw($0) }
  }

  fileprivate mutating func attributes(
    _ number: Int, _ attributes: ArraySlice<TraceSpan.Attribute>, textMax: Int
  ) {
    for (name, value) in attributes {
      message(number) { pair in
        pair.field(1, name.utf8)
        pair.message(2) { anyValue in
          switch value {
          case .text(let text): anyValue.text(1, text, max: textMax)
          case .flag(let flag): anyValue.field(2, always: flag ? 1 : 0)
          case .number(let number): anyValue.field(3, always: UInt64(bitPattern: number))
          }
        }
      }
    }
  }
}
