// What a session knows of one call.

import ApusBase
import ApusHTTP

extension CallSession {
  /// The state of a call. Its buffers serve the next one at its place, too.
  struct Call {
    private(set) var method = EtcdMethod.put
    /// Beyond those that all calls have.
    var fields: [HTTPField] = []
    /// 0 until it is sent.
    var stream: UInt32 = 0
    /// Framed messages, and how much of them has been sent.
    var body: [UInt8] = []
    var sent = 0
    /// Bytes that the server takes on this stream.
    var window = 0
    /// Bytes received since the server was last told that they are done with, and those that wait
    /// for the owner.
    var unacknowledged = 0
    var withheld = 0
    /// What has come of a message, or of those that wait for the owner.
    var partial: [UInt8] = []
    /// The bytes that are still to come of a message that is delivered in pieces.
    var outstanding = 0
    private(set) var code = Call.noCode
    private var text: ResponseHeaders.StatusText?
    private(set) var httpStatus = 0

    private(set) var isOpen = false
    private(set) var takesMessages = false
    var isHalfClosed = false
    var hasSentEnd = false
    /// It is in one of the session's lists of calls with something to send.
    var isQueued = false
    /// Counts the calls that have ended at this place.
    private(set) var generation: UInt32 = 0
    var isPaused = false
    var isDelivering = false
    var takesPieces = false
    var hasRemoteEnded = false
    private(set) var isAnswered = false

    private static let noCode = -1

    mutating func begin(_ method: EtcdMethod, isHalfClosed: Bool, takesMessages: Bool) {
      precondition(!isOpen, "a place carries one call at a time")
      self.method = method
      self.isHalfClosed = isHalfClosed
      self.takesMessages = takesMessages
      isOpen = true
      stream = 0
      sent = 0
      unacknowledged = 0
      code = Self.noCode
      httpStatus = 0
      hasSentEnd = false
      hasRemoteEnded = false
      isAnswered = false
    }

    /// Leaves everything as ``begin(_:isHalfClosed:takesMessages:)`` expects it.
    mutating func end(keepingBytes bytesMax: Int) {
      isOpen = false
      isQueued = false
      generation &+= 1
      guard takesMessages else { return }
      if body.capacity > bytesMax { body = [] } else { body.removeAll(keepingCapacity: true) }
      fields = []
      partial = []
      outstanding = 0
      takesPieces = false
      withheld = 0
      isPaused = false
      isDelivering = false
    }

    private mutating func dropSent() {
      guard sent == body.count else { return }
      body.removeAll(keepingCapacity: true)
      sent = 0
    }

    /// Takes a request that has room for its prefix, and gives a used buffer for it.
    mutating func take(_ request: inout [UInt8]) {
      swap(&body, &request)
      let count = UInt32(body.count - GRPCMessageFramer.prefixBytes)
      body.withUnsafeMutableBytes {
        $0.storeBytes(of: count.bigEndian, toByteOffset: 1, as: UInt32.self)
      }
    }

    mutating func append(_ message: [UInt8], isCompressed: Bool = false) {
      dropSent()
      GRPCMessageFramer.appendPrefix(count: message.count, isCompressed: isCompressed, to: &body)
      body.append(contentsOf: message)
    }

    mutating func append(framed messages: [UInt8]) {
      dropSent()
      body.append(contentsOf: messages)
    }

    var isSent: Bool { sent == body.count && hasSentEnd }

    // MARK: Answers

    mutating func note(_ outcome: ResponseHeaders.Outcome) {
      if let code = outcome.code {
        self.code = code
        text = outcome.text
      }
      // Informational blocks may come before the answer.
      if let status = outcome.httpStatus, !(100..<200).contains(status) {
        httpStatus = status
        isAnswered = status == 200 && outcome.isGRPC
      }
    }

    /// The answer is a page of somebody who does not speak gRPC.
    var isForeign: Bool { !isAnswered && httpStatus != 0 && code == Self.noCode }

    var isOK: Bool { code == 0 && partial.isEmpty && outstanding == 0 }

    var hint: String? { code == Self.noCode ? nil : text?.hint }
    var details: String? { code > 0 ? text?.details : nil }

    /// What the server has stated, or what its conduct amounts to.
    var status: GRPCStatus {
      if code == 0, !isOK { return GRPCStatus(.internal, "unexpected EOF") }
      if code != Self.noCode {
        return GRPCStatus(StatusCode(rawValue: code) ?? .unknown, text?.message ?? "")
      }
      if isForeign {
        return GRPCStatus(
          GRPCStatus.code(forHTTPStatus: httpStatus),
          "unexpected HTTP status code received from server: \(httpStatus)")
      }
      return GRPCStatus(.internal, "server closed the stream without sending trailers")
    }
  }
}
