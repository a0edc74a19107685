import ApusBase
import ApusObservability
import ApusUsage
import EtcdAPI

/// How a call has ended, as far as the logs say it.
struct AuditedOutcome {
  enum Result: String { case ok, denied, failed, unknown }

  /// The header and the number after it fit into this.
  private static let headBytes = 96
  private static let denials: [EtcdError] = [
    .userEmpty, .authRevisionOld, .authFailed, .noPasswordUser,
  ]

  var error: EtcdError?
  var revision: Int64 = 0
  /// Field 2 of the response, whose meaning depends on the method.
  private var number: Int64 = 0
  private var deletedByTxn: Int64?

  init(error: EtcdError? = nil, revision: Int64 = 0) {
    (self.error, self.revision) = (error, revision)
  }

  /// Reads the beginning of a response.
  mutating func read(_ first: Bytes, rest: ArraySlice<Bytes>, of method: APIMethod) {
    switch method {
    case .backupHistory, .backupControl, .usage, .events, .healthCheck, .healthList: return
    default: break
    }
    var head = first
    for piece in rest where head.count < Self.headBytes { head += piece.prefix(Self.headBytes) }
    head.withUnsafeBytes { buffer in
      var reader = ProtobufReader(buffer)
      guard let header = try? reader.next(), header.number == 1 else { return }
      revision = (try? ProtobufReader.int64(3, in: header.buffer())) ?? 0
      if let next = try? reader.next(), next.number == 2 { number = (try? next.int64()) ?? 0 }
    }
  }

  mutating func countDeletions(in response: Bytes) {
    guard !response.isEmpty else { return }
    deletedByTxn = try? response.withUnsafeBytes(Self.deletions)
  }

  /// The field numbers are those of `TxnResponse`, `ResponseOp` and `DeleteRangeResponse`.
  private static func deletions(in response: UnsafeRawBufferPointer) throws -> Int64 {
    var (unread, count) = ([response], Int64(0))
    while let txn = unread.popLast() {
      var reader = ProtobufReader(txn)
      while let field = try reader.next() {
        guard field.number == 3 else { continue }
        var operation = ProtobufReader(try field.buffer())
        guard let result = try operation.next() else { continue }
        if result.number == 3 { count += try ProtobufReader.int64(2, in: result.buffer()) }
        if result.number == 4 { unread.append(try result.buffer()) }
      }
    }
    return count
  }

  /// Which branch has run, if the call was a transaction that got a response.
  func succeeded(_ method: APIMethod) -> Bool? {
    method == .txn && error == nil ? number != 0 : nil
  }

  /// A change counts as failed only if its error rules out that it was applied. Besides a timeout,
  /// even `database space exceeded` does not.
  func result(isChange: Bool) -> Result {
    guard let error else { return .ok }
    if Self.denials.contains(error) { return .denied }
    switch error.code {
    case .permissionDenied, .unauthenticated: return .denied
    case .invalidArgument, .notFound, .alreadyExists, .failedPrecondition, .outOfRange:
      return .failed
    default:
      let wasRefused = error == .tooManyRequests || error.message.hasPrefix(QuotaMessage.refused)
      return isChange && !wasRefused ? .unknown : .failed
    }
  }

  /// Only etcd's fixed texts are logged, because others may quote the request.
  var errorText: String? {
    error.map { $0.message.hasPrefix("etcdserver: ") ? $0.message : $0.code.name }
  }

  func describe(in line: inout AuditLine, _ method: APIMethod) {
    if revision != 0 { line.add("revision", revision) }
    if let errorText { return line.add("error", errorText) }
    switch method {
    case .txn:
      line.add("succeeded", number != 0)
      if let deletedByTxn { line.add("deleted", deletedByTxn) }
    case .deleteRange: line.add("deleted", number)
    case .leaseGrant: line.add("lease", number.leaseText)
    default: break
    }
  }
}
