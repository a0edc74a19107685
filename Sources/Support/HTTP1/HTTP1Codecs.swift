public import ApusHTTP

/// An event of the HTTP/1.1 parser. The events of pipelined requests arrive in order.
public enum HTTP1Event<Head> {
  case head(Head)
  /// Valid only during the event.
  case body(UnsafeRawBufferPointer)
  case end
}

public typealias HTTP1ServerEvent = HTTP1Event<HTTP1RequestHead>
public typealias HTTP1ClientEvent = HTTP1Event<HTTP1ResponseHead>

/// Reads HTTP/1.1 requests. Used by one thread.
public final class HTTP1ServerCodec {
  private let parser: HTTP1Parser

  /// - Parameter headBytesMax: limit of request line plus headers of one request.
  public init(headBytesMax: Int = 65_536) {
    parser = HTTP1Parser(role: .server, headBytesMax: headBytesMax)
  }

  /// Whether a request has begun and not ended.
  public var isInMessage: Bool { parser.isInMessage }

  /// Parses the next bytes of the connection. `handler` must not enter the codec again.
  public func receive(
    _ bytes: UnsafeRawBufferPointer, _ handler: (HTTP1ServerEvent) -> Void
  ) throws(HTTP1Error) {
    guard !bytes.isEmpty else { return }
    try parser.execute(bytes, head: { head }, handler)
  }

  private var head: HTTP1RequestHead {
    HTTP1RequestHead(
      method: parser.method, target: String(decoding: parser.url, as: UTF8.self),
      minorVersion: parser.minorVersion, headers: HTTP1Headers(parser.headers),
      keepAlive: parser.keepAlive)
  }
}

/// Reads HTTP/1.1 responses, endless ones too. Informational ones (1xx) are passed over.
/// Used by one thread.
public final class HTTP1ClientCodec {
  private let parser: HTTP1Parser

  /// - Parameter headBytesMax: limit of status line plus headers of one response.
  public init(headBytesMax: Int = 65_536) {
    parser = HTTP1Parser(role: .client, headBytesMax: headBytesMax)
  }

  /// Whether a response has begun and not ended.
  public var isInMessage: Bool { parser.isInMessage }

  /// Parses the next bytes of the connection. `handler` must not enter the codec again.
  public func receive(
    _ bytes: UnsafeRawBufferPointer, _ handler: (HTTP1ClientEvent) -> Void
  ) throws(HTTP1Error) {
    guard !bytes.isEmpty else { return }
    try parser.execute(bytes, head: { head }, handler)
  }

  /// The connection has ended: completes a response whose body lasts until then.
  ///
  /// - Throws: ``HTTP1Error/unexpectedEnd`` if a response is cut off.
  public func receiveEnd(_ handler: (HTTP1ClientEvent) -> Void) throws(HTTP1Error) {
    try parser.execute(UnsafeRawBufferPointer(start: nil, count: 0), head: { head }, handler)
  }

  private var head: HTTP1ResponseHead {
    HTTP1ResponseHead(
      status: parser.status, reason: String(decoding: parser.reason, as: UTF8.self),
      minorVersion: parser.minorVersion, headers: HTTP1Headers(parser.headers),
      keepAlive: parser.keepAlive)
  }
}

extension HTTP1Parser {
  /// - Parameter head: what the parser has read, as one side needs it.
  fileprivate func execute<Head>(
    _ bytes: UnsafeRawBufferPointer, head: () -> Head, _ handler: (HTTP1Event<Head>) -> Void
  ) throws(HTTP1Error) {
    try execute(bytes) { event in
      switch event {
      case .head: handler(.head(head()))
      case .body(let bytes): handler(.body(bytes))
      case .end: handler(.end)
      }
    }
  }
}
