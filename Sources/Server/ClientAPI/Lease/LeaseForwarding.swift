public import ApusBase
import ApusScheduling

/// The requests by which a follower forwards lease operations to the leader's peer port.
///
/// etcd renews one lease per request. Apus also accepts a batch. A leader that does not know the
/// batch endpoint answers 404, and the follower falls back to single requests.
public enum LeaseForwarding {
  public static let renewalPath = "/leases"
  public static let timeToLivePath = "/leases/internal"
  /// The request lists lease IDs, and the response lists their TTLs in the same order. Both are
  /// protobuf messages with one unpacked `repeated int64` as field 1.
  public static let batchPath = "/leases/batch"

  /// In place of a TTL: the leader has no answer yet, or has an error to report. The follower
  /// repeats that keepalive as a single request. A lease that does not exist has a TTL of 0.
  static let undecided: Int64 = -1

  public static func encodeBatch(_ numbers: [Int64]) -> Bytes {
    var writer = ProtobufWriter()
    for number in numbers { writer.field(1, always: UInt64(bitPattern: number)) }
    return writer.bytes
  }

  /// - Returns: nil if the body is malformed, or longer than a batch may be.
  public static func decodeBatch(_ body: Bytes) -> [LeaseID]? {
    let numbers = try? body.withUnsafeBytes { buffer in
      var (reader, numbers) = (ProtobufReader(buffer), [Int64]())
      while let field = try reader.next() {
        if field.number == 1 { numbers.append(try field.int64()) }
      }
      return numbers
    }
    return numbers.flatMap { $0.count <= Limits.renewalsPerBatch ? $0 : nil }
  }
}
