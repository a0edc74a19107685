import ApusBase
import ApusClientAPI

/// Collects the body of a request for a handler that needs all of it.
final class BodyReader: HTTPRequestHandler {
  private let bytesMax: Int
  private let onComplete: (Bytes?) -> Void
  private var body = Bytes()

  /// - Parameter onComplete: gets nil if the body is larger than `bytesMax`.
  init(bytesMax: Int, onComplete: @escaping (Bytes?) -> Void) {
    self.bytesMax = bytesMax
    self.onComplete = onComplete
  }

  var mayLast: Bool { false }
  func writable() {}
  func gone() {}

  func received(_ bytes: UnsafeRawBufferPointer) {
    body.append(contentsOf: bytes.prefix(bytesMax + 1 - body.count))
  }

  func ended() { onComplete(body.count <= bytesMax ? body : nil) }
}
