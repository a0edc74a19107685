public import ApusBase
import ApusStorage

/// Writes key-value responses straight to wire bytes: stored key-values are spliced in, not decoded.
///
/// Field order and presence are those of swift-protobuf and etcd: zeros left out, headers always there
/// (inside a transaction with the revision only; empty for a nested transaction).
public struct ResponseEncoder: Sendable {
  private let clusterID: ClusterID
  private let memberID: MemberID
  /// The term of the last entry applied by this member.
  public var raftTerm: Term

  public init(clusterID: ClusterID, memberID: MemberID, raftTerm: Term) {
    self.clusterID = clusterID
    self.memberID = memberID
    self.raftTerm = raftTerm
  }

  /// An encoded etcdserverpb.RangeResponse; and so on for the others.
  public func encode(_ result: RangeResult) -> Bytes {
    let header = header(result.revision)
    return write(Size.range(result, header)) { $0.range(result, header) }
  }

  /// Encodes a RangeResponse with exactly one key-value pair.
  ///
  /// - Parameter useShort: is lent a short response, which then needs no allocation.
  /// - Returns: a long response.
  @inline(__always)
  func range(of row: RecordParts, revision: Int64, useShort: (UnsafeRawBufferPointer) -> Void)
    -> Bytes?
  {
    func write(to output: inout FieldOutput) {
      header(revision).write(to: &output)
      output.lengthPrefix(2, row.byteCount)
      row.write(to: &output)
      output.integer(4, 1)
    }
    let bytesMax = Header.fieldSizeMax + FieldSize.content(row.byteCount) + FieldSize.integer(1)
    if bytesMax > FieldOutput.stackBytes { return FieldOutput.make(atMost: bytesMax, write) }
    FieldOutput.onStack(write, use: useShort)
    return nil
  }

  public func encode(_ result: PutResult) -> Bytes {
    let header = header(result.revision)
    return write(Size.put(result, header)) { $0.put(result, header) }
  }

  public func encode(_ result: DeleteRangeResult) -> Bytes {
    let header = header(result.revision)
    return write(Size.deleteRange(result, header)) { $0.deleteRange(result, header) }
  }

  public func encode(_ result: TxnResult) -> Bytes {
    let header = header(result.revision)
    return write(Size.txn(result, header)) { $0.txn(result, header) }
  }

  func encode(_ result: PutResult, for id: UInt64, into replies: inout StoreReplies) {
    let header = header(result.revision)
    write(Size.put(result, header), for: id, into: &replies) { $0.put(result, header) }
  }

  func encode(_ result: TxnResult, for id: UInt64, into replies: inout StoreReplies) {
    let header = header(result.revision)
    write(Size.txn(result, header), for: id, into: &replies) { $0.txn(result, header) }
  }

  /// Encodes the only operation of a transaction as the response to a plain put or delete.
  func encode(singleWriteOf result: TxnResult) -> Bytes {
    switch result.responses.first {
    case .put(let put): encode(put)
    case .deleteRange(let delete): encode(delete)
    default: preconditionFailure("the transaction has no write")
    }
  }

  /// Encodes a RangeResponse in pieces. A large one reuses the pieces of its rows without copying.
  public func pieces(_ result: RangeResult) -> [Bytes] {
    let header = header(result.revision)
    return splice(Size.range(result, header) - Size.spliced(.range(result))) {
      $0.range(result, header)
    }
  }

  /// Encodes a TxnResponse in pieces, without copying the rows of large ranges.
  public func pieces(_ result: TxnResult) -> [Bytes] {
    let header = header(result.revision)
    return splice(Size.txn(result, header) - Size.spliced(.txn(result))) { $0.txn(result, header) }
  }

  /// Encodes the fields of a RangeResponse that precede and follow its rows.
  func frame(of result: RangeResult) -> (beginning: Bytes, ending: Bytes) {
    let ending = write(Size.ending(result)) { $0.ending(result) }
    return (headerField(revision: result.revision), ending)
  }

  /// A RangeStreamResponse with the rows read since the last part. Header, `more` and `count` stand in the last one only.
  func streamPart(_ result: RangeResult, isLast: Bool) -> Bytes {
    let header = header(result.revision)
    let byteCount = isLast ? Size.range(result, header) : result.rows.byteCount
    return write(FieldSize.content(byteCount)) { writer in
      writer.output.lengthPrefix(1, byteCount)
      if isLast { writer.range(result, header) } else { writer.rows(result.rows) }
    }
  }

  /// An encoded etcdserverpb.LeaseKeepAliveResponse. A lease that is gone has no time to live.
  public func renewal(of lease: LeaseID, ttl: Int64, revision: Int64) -> Bytes {
    let header = header(revision)
    return write(header.fieldSize + FieldSize.integer(lease) + FieldSize.integer(ttl)) { writer in
      writer.header(header)
      writer.output.integer(2, lease)
      writer.output.integer(3, ttl)
    }
  }

  /// Encodes only the header field, for responses that are encoded elsewhere.
  func headerField(revision: Int64) -> Bytes {
    let header = header(revision)
    return write(header.fieldSize) { $0.header(header) }
  }

  private func header(_ revision: Int64) -> Header {
    Header(cluster: clusterID, member: memberID, revision: revision, term: raftTerm)
  }

  @inline(__always)
  private func write(_ byteCount: Int, _ body: (inout ResponseWriter) -> Void) -> Bytes {
    FieldOutput.make(atMost: byteCount) { write(byteCount, to: &$0, body) }
  }

  @inline(__always)
  private func write(
    _ byteCount: Int, for id: UInt64, into replies: inout StoreReplies,
    _ body: (inout ResponseWriter) -> Void
  ) {
    if byteCount > FieldOutput.stackBytes { return replies.append(write(byteCount, body), to: id) }
    FieldOutput.onStack({ write(byteCount, to: &$0, body) }, use: { replies.pack($0, id) })
  }

  @inline(__always)
  private func write(
    _ byteCount: Int, to output: inout FieldOutput, _ body: (inout ResponseWriter) -> Void
  ) {
    var writer = ResponseWriter(output: output)
    body(&writer)
    output = writer.output
    assert(output.count == byteCount, "announced and written sizes differ")
  }

  /// - Parameter byteCount: without the rows that are spliced in.
  private func splice(_ byteCount: Int, _ body: (inout ResponseWriter) -> Void) -> [Bytes] {
    var gaps: [ResponseWriter.Gap] = []
    let frame = write(byteCount) { writer in
      writer.leavesGaps = true
      body(&writer)
      gaps = writer.gaps
    }
    guard !gaps.isEmpty else { return [frame] }
    var (pieces, start) = ([Bytes](), 0)
    for (offset, rows) in gaps {
      pieces += [Bytes(frame[start..<offset])] + rows.pieces
      start = offset
    }
    return (pieces + [Bytes(frame[start...])]).filter { !$0.isEmpty }
  }
}

/// An etcdserverpb.ResponseHeader.
private struct Header {
  let cluster: ClusterID
  let member: MemberID
  let revision: Int64
  let term: Term
  let byteCount: Int

  @inline(__always)
  init(cluster: ClusterID = 0, member: MemberID = 0, revision: Int64 = 0, term: Term = 0) {
    (self.cluster, self.member, self.revision, self.term) = (cluster, member, revision, term)
    byteCount =
      FieldSize.integer(cluster) + FieldSize.integer(member) + FieldSize.integer(revision)
      + FieldSize.integer(term)
  }

  var fieldSize: Int { FieldSize.content(byteCount) }

  /// Its own tag and length, and four tags with the longest varint each.
  static let fieldSizeMax = 2 + 4 * 11

  /// Writes it as field 1 of a response.
  func write(to output: inout FieldOutput) {
    output.lengthPrefix(1, byteCount)
    output.integer(1, cluster)
    output.integer(2, member)
    output.integer(3, revision)
    output.integer(4, term)
  }
}

/// Encoded sizes, needed before the content because every nested message starts with its length.
private enum Size {
  static func range(_ result: RangeResult, _ header: Header) -> Int {
    header.fieldSize + result.rows.byteCount + ending(result)
  }

  static func ending(_ result: RangeResult) -> Int {
    (result.more ? 2 : 0) + FieldSize.integer(result.count)
  }

  static func put(_ result: PutResult, _ header: Header) -> Int {
    header.fieldSize + (result.previous.map { FieldSize.content($0.count) } ?? 0)
  }

  static func deleteRange(_ result: DeleteRangeResult, _ header: Header) -> Int {
    var sum = header.fieldSize + FieldSize.integer(result.deleted)
    for row in result.previous { sum += FieldSize.content(row.count) }
    return sum
  }

  static func txn(_ result: TxnResult, _ header: Header) -> Int {
    var sum = header.fieldSize + (result.succeeded ? 2 : 0)
    for response in result.responses { sum += FieldSize.content(operation(response)) }
    return sum
  }

  /// The size of a ResponseOp message.
  static func operation(_ result: OperationResult) -> Int {
    if case .empty = result { return 0 }
    return FieldSize.content(response(result))
  }

  /// The size of the response inside a ResponseOp.
  static func response(_ result: OperationResult) -> Int {
    switch result {
    case .range(let result): range(result, Header(revision: result.revision))
    case .put(let result): put(result, Header(revision: result.revision))
    case .deleteRange(let result): deleteRange(result, Header(revision: result.revision))
    case .txn(let result): txn(result, Header())
    case .empty: 0
    }
  }

  /// The size of the rows that are spliced in, because they are too large to copy.
  static func spliced(_ result: OperationResult) -> Int {
    switch result {
    case .range(let result): result.rows.isLong ? result.rows.byteCount : 0
    case .txn(let result): result.responses.reduce(0) { $0 + spliced($1) }
    case .put, .deleteRange, .empty: 0
    }
  }
}

extension EncodedRows {
  fileprivate var isLong: Bool { byteCount > Self.pieceBytes }
}

private struct ResponseWriter {
  /// Long rows, and where in the output they belong.
  typealias Gap = (offset: Int, rows: EncodedRows)

  var output: FieldOutput
  var leavesGaps = false
  private(set) var gaps: [Gap] = []

  init(output: FieldOutput) { self.output = output }

  mutating func header(_ header: Header) { header.write(to: &output) }

  mutating func range(_ result: RangeResult, _ header: Header) {
    self.header(header)
    rows(result.rows)
    ending(result)
  }

  mutating func ending(_ result: RangeResult) {
    if result.more { output.integer(3, 1) }
    output.integer(4, result.count)
  }

  mutating func rows(_ rows: EncodedRows) {
    if leavesGaps, rows.isLong { return gaps.append((output.count, rows)) }
    for piece in rows.closed { output.raw(piece) }
    output.raw(rows.open)
  }

  mutating func put(_ result: PutResult, _ header: Header) {
    self.header(header)
    if let previous = result.previous { output.message(2, previous) }
  }

  mutating func deleteRange(_ result: DeleteRangeResult, _ header: Header) {
    self.header(header)
    output.integer(2, result.deleted)
    for row in result.previous { output.message(3, row) }
  }

  mutating func txn(_ result: TxnResult, _ header: Header) {
    self.header(header)
    if result.succeeded { output.integer(2, 1) }
    for response in result.responses {
      output.lengthPrefix(3, Size.operation(response))
      operation(response)
    }
  }

  private mutating func operation(_ result: OperationResult) {
    let size = Size.response(result)
    switch result {
    case .range(let result):
      output.lengthPrefix(1, size)
      range(result, Header(revision: result.revision))
    case .put(let result):
      output.lengthPrefix(2, size)
      put(result, Header(revision: result.revision))
    case .deleteRange(let result):
      output.lengthPrefix(3, size)
      deleteRange(result, Header(revision: result.revision))
    case .txn(let result):
      output.lengthPrefix(4, size)
      txn(result, Header())
    case .empty:
      break
    }
  }
}
