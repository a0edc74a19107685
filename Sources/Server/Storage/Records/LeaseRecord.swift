public import ApusBase

/// What is stored of a lease (leasepb.Lease). Its keys are found by the `lease` field of key-values.
public struct LeaseRecord: Equatable, Sendable {
  public var id: LeaseID
  /// Granted, in seconds.
  public var ttl: Int64
  /// Checkpointed remaining seconds; 0 = none, the full TTL counts.
  public var remainingTTL: Int64
  /// The user who granted it; empty without authentication. etcd and older releases skip this field
  /// and may drop it, so the outcome of no Raft entry may depend on it.
  public var owner: Bytes

  public init(id: LeaseID, ttl: Int64, remainingTTL: Int64 = 0, owner: Bytes = []) {
    self.id = id
    self.ttl = ttl
    self.remainingTTL = remainingTTL
    self.owner = owner
  }

  public init(decoding bytes: Bytes) throws(ProtobufError) {
    self = try bytes.withBuffer { (buffer) throws(ProtobufError) in
      try LeaseRecord(decoding: buffer)
    }
  }

  private init(decoding buffer: UnsafeRawBufferPointer) throws(ProtobufError) {
    self.init(id: 0, ttl: 0)
    var reader = ProtobufReader(buffer)
    while let field = try reader.next() {
      switch field.number {
      case 1: id = try field.int64()
      case 2: ttl = try field.int64()
      case 3: remainingTTL = try field.int64()
      case 100: owner = try field.bytes()
      default: break
      }
    }
  }

  /// A member raises short TTLs to 1.5 election timeouts, which is 75 s at most. Members with
  /// different timeouts must still agree.
  public static func comparableTTL(_ ttl: Int64) -> Int64 { max(ttl, 75) }

  public var encoded: Bytes {
    var writer = ProtobufWriter(reserving: 24)
    writer.field(1, signed: id)
    writer.field(2, signed: ttl)
    writer.field(3, signed: remainingTTL)
    if !owner.isEmpty { writer.field(100, owner) }
    return writer.bytes
  }
}
