public import ApusBase

/// The outside of an InternalRaftRequest: who asked, and where the one request lies.
///
/// Entry data is wrapped once, by the member that proposes, and looked through at apply without
/// decoding the request itself.
public struct InternalRequestEnvelope: Equatable, Sendable {
  /// Field numbers of the requests. etcd dispatches in the order of `dispatchRank`.
  public enum Kind: Int, Sendable, CaseIterable {
    case range = 3, put, deleteRange, txn, compaction, leaseGrant, leaseRevoke, alarm,
      leaseCheckpoint
    case authEnable = 1000
    case authDisable = 1011, authenticate, authStatus
    case authUserAdd = 1100, authUserDelete, authUserGet, authUserChangePassword,
      authUserGrantRole, authUserRevokeRole, authUserList, authRoleList
    case authRoleAdd = 1200, authRoleDelete, authRoleGet, authRoleGrantPermission,
      authRoleRevokePermission
    case clusterVersionSet = 1300, clusterMemberAttributesSet, downgradeInfoSet
    case downgradeVersionTest = 9900

    /// Cluster requests are looked at first, then all others by number.
    fileprivate var dispatchRank: Int { rawValue >= 1300 ? rawValue - 10_000 : rawValue }
  }

  /// Wakes the caller on the member that proposed; 0 when nobody waits.
  public var requestID: UInt64
  /// Empty when the caller gave no token.
  public var username: Bytes
  public var authRevision: UInt64
  /// Field number of the request. Not in `Kind` = from a later version.
  public var field: Int
  /// Where the encoded request lies in the entry's data.
  public var payload: Range<Int>

  public var kind: Kind? { Kind(rawValue: field) }

  private static let headerField = 100

  /// Puts an already encoded request into an InternalRaftRequest: fields ascending, as etcd writes.
  public static func wrap(
    field: Int, payload: UnsafeRawBufferPointer, requestID: UInt64, username: Bytes = [],
    authRevision: UInt64 = 0
  ) -> Bytes {
    var headerCount = FieldSize.integer(requestID) + FieldSize.integer(authRevision)
    if !username.isEmpty { headerCount += FieldSize.content(username.count) }
    return FieldOutput.make(atMost: payload.count + headerCount + 24) { output in
      @inline(__always) func request() {
        output.lengthPrefix(field, payload.count)
        output.raw(payload)
      }
      if field < headerField { request() }
      output.lengthPrefix(headerField, headerCount)
      output.integer(1, requestID)
      if !username.isEmpty { output.message(2, username) }
      output.integer(3, authRevision)
      if field > headerField { request() }
    }
  }

  public static func wrap(
    _ kind: Kind, payload: Bytes, requestID: UInt64, username: Bytes = [], authRevision: UInt64 = 0
  ) -> Bytes {
    payload.withUnsafeBytes {
      wrap(
        field: kind.rawValue, payload: $0, requestID: requestID, username: username,
        authRevision: authRevision)
    }
  }
}

/// What the data of a normal entry holds.
public enum EntryPayload: Equatable, Sendable {
  /// The entry that starts a term.
  case empty
  case request(InternalRequestEnvelope)
  /// How etcd 3.4 and 3.5 publish members and the cluster version.
  indirect case legacy(LegacyRequest)

  /// - Throws: `WireError` if `data` is neither form: the log cannot be applied past it.
  public init(_ data: Bytes) throws(WireError) {
    if data.isEmpty {
      self = .empty
      return
    }
    self = try data.withBuffer { (buffer) throws(WireError) in try EntryPayload(decoding: buffer) }
  }

  private init(decoding buffer: UnsafeRawBufferPointer) throws(WireError) {
    do throws(WireError) {
      self = try InternalRequestEnvelope.parse(buffer)
    } catch {
      // The path of a v2 request is never a valid RangeRequest, so the two cannot be confused.
      guard let legacy = try? LegacyRequest(decoding: buffer), !legacy.method.isEmpty else {
        throw error
      }
      self = .legacy(legacy)
    }
  }
}

extension InternalRequestEnvelope {
  fileprivate static func parse(
    _ buffer: UnsafeRawBufferPointer
  ) throws(WireError) -> EntryPayload {
    var envelope = InternalRequestEnvelope(
      requestID: 0, username: [], authRevision: 0, field: 0, payload: 0..<0)
    var plainID: UInt64 = 0
    var reader = WireReader(buffer, "InternalRaftRequest")
    while let field = try reader.next() {
      switch field.number {
      case 1: plainID = try field.uint64()
      case 2:
        guard !hasAnnouncement(buffer) else { break }
        return .legacy(try LegacyRequest(decoding: try field.buffer()))
      case headerField: try envelope.readHeader(try field.buffer())
      default: try envelope.offer(field)
      }
    }
    if plainID != 0 { envelope.requestID = plainID }
    guard envelope.field != 0 else { throw .noRequest }
    return .request(envelope)
  }

  /// Whether a v2 request only repeats another one. See ``LegacyRequest/entry(id:repeating:_:)``.
  @inline(never)
  private static func hasAnnouncement(_ buffer: UnsafeRawBufferPointer) -> Bool {
    var reader = WireReader(buffer, "InternalRaftRequest")
    while let field = try? reader.next() {
      let kind = Kind(rawValue: field.number)
      if kind == .clusterVersionSet || kind == .clusterMemberAttributesSet { return true }
    }
    return false
  }

  private mutating func readHeader(_ buffer: UnsafeRawBufferPointer) throws(WireError) {
    var reader = WireReader(buffer, "RequestHeader")
    while let field = try reader.next() {
      switch field.number {
      case 1: requestID = try field.uint64()
      case 2: username = try field.bytes()
      case 3: authRevision = try field.uint64()
      default: break
      }
    }
  }

  @inline(__always)
  private mutating func offer(_ candidate: WireReader.Field) throws(WireError) {
    let content = try candidate.range()
    if candidate.number == Kind.range.rawValue {
      // Distinguishes a RangeRequest from the path of a v2 request.
      var reader = WireReader(try candidate.buffer(), "RangeRequest")
      while try reader.next() != nil {}
    }
    func rank(_ field: Int) -> Int { Kind(rawValue: field)?.dispatchRank ?? .max }
    if field != 0, rank(field) < rank(candidate.number) { return }
    (field, payload) = (candidate.number, content)
  }
}
