public import ApusHTTP

/// One GET on a connection of its own, whose response is read whole. The caller does the I/O.
public final class HTTP1Fetch {
  public typealias Outcome = HTTP1ResponseReader.Outcome

  /// The bytes to write to the connection.
  public private(set) var request: [UInt8] = []
  private var reader = HTTP1ResponseReader(bodyBytesMax: 64 << 20)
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
    if let outcome = reader.receive(bytes) { completion.take()?(outcome) }
  }

  public func receiveEnd() {
    let outcome = reader.receiveEnd() ?? .failure(.unreadable(.unexpectedEnd))
    completion.take()?(outcome)
  }
}
