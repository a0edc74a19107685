public import ApusHTTP

/// One GET on a connection of its own, whose response is read whole. The caller does the I/O.
public final class HTTP1Fetch {
  public typealias Outcome = Result<(head: HTTP1ResponseHead, body: [UInt8]), Failure>

  public enum Failure: Error, Equatable {
    case unreadable(HTTP1Error)
    case tooLarge
  }

  public static let responseBytesMax = 64 << 20

  /// The bytes to write to the connection.
  public private(set) var request: [UInt8] = []
  private let codec = HTTP1ClientCodec()
  private var head: HTTP1ResponseHead?
  private var body: [UInt8] = []
  private var completion: ((Outcome) -> Void)?

  /// - Parameter completion: called once, after which the caller closes the connection.
  public init(
    _ target: String, host: String, headers: [HTTPField] = [], body: [UInt8] = [],
    completion: @escaping (Outcome) -> Void
  ) {
    self.completion = completion
    HTTP1Encoder.requestHead(
      method: "GET", target: target, host: host, headers: headers,
      body: body.isEmpty ? .none : .length(body.count), keepAlive: false, to: &request)
    request += body
  }

  public func receive(_ bytes: UnsafeRawBufferPointer) {
    do throws(HTTP1Error) { try codec.receive(bytes) { note($0) } } catch {
      completion.take()?(.failure(.unreadable(error)))
    }
  }

  public func receiveEnd() {
    try? codec.receiveEnd { note($0) }
    completion.take()?(.failure(.unreadable(.unexpectedEnd)))
  }

  private func note(_ event: HTTP1ClientEvent) {
    switch event {
    case .head(let received): head = received
    case .body(let part):
      body.append(contentsOf: part)
      if body.count > Self.responseBytesMax { completion.take()?(.failure(.tooLarge)) }
    case .end: if let head { completion.take()?(.success((head, body))) }
    }
  }
}
