public import ApusHTTP

/// Reads the responses of one connection, each as a whole. The caller does the I/O, and has at most
/// one request outstanding.
public struct HTTP1ResponseReader {
  public typealias Outcome = Result<(head: HTTP1ResponseHead, body: [UInt8]), Failure>

  public enum Failure: Error, Equatable {
    case unreadable(HTTP1Error)
    case tooLarge
  }

  private let codec = HTTP1ClientCodec()
  private let bodyBytesMax: Int
  private var head: HTTP1ResponseHead?
  private var body: [UInt8] = []

  public init(bodyBytesMax: Int) { self.bodyBytesMax = bodyBytesMax }

  /// Returns nil while the response is incomplete. Bytes that follow a complete one are ignored.
  public mutating func receive(_ bytes: UnsafeRawBufferPointer) -> Outcome? {
    var outcome: Outcome?
    do throws(HTTP1Error) {
      try codec.receive(bytes) { outcome = outcome ?? take($0) }
    } catch {
      return outcome ?? .failure(.unreadable(error))
    }
    return outcome
  }

  /// The server has closed the connection, which completes a response without a stated length.
  /// Returns nil if there is no complete response.
  public mutating func receiveEnd() -> Outcome? {
    var outcome: Outcome?
    try? codec.receiveEnd { outcome = take($0) }
    return outcome
  }

  private mutating func take(_ event: HTTP1ClientEvent) -> Outcome? {
    switch event {
    case .head(let received): (head, body) = (received, [])
    case .body(let part):
      guard body.count + part.count <= bodyBytesMax else { return .failure(.tooLarge) }
      body.append(contentsOf: part)
    case .end:
      defer { body = [] }
      return head.take().map { .success(($0, body)) }
    }
    return nil
  }
}
