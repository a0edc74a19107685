import ApusBase
public import EtcdAPI
import FoundationEssentials
import SwiftProtobuf

/// A range, as it is checked and read: an etcdserverpb.RangeRequest in the store's own types.
public struct RangeOperation: Equatable, Sendable {
  /// These two share the memory of the request.
  public var key: ArraySlice<UInt8> = []
  public var rangeEnd: ArraySlice<UInt8> = []
  public var limit: Int64 = 0
  public var revision: Int64 = 0
  public var sortOrder = Etcdserverpb_RangeRequest.SortOrder.none
  public var sortTarget = Etcdserverpb_RangeRequest.SortTarget.key
  public var serializable = false
  public var keysOnly = false
  public var countOnly = false
  public var minModRevision: Int64 = 0
  public var maxModRevision: Int64 = 0
  public var minCreateRevision: Int64 = 0
  public var maxCreateRevision: Int64 = 0
}

extension RangeOperation {
  /// Decodes a request. Common requests are parsed in place. Others, such as sorted, filtered or
  /// malformed ones, fall back to swift-protobuf, which copies the keys.
  ///
  /// - Throws: `BinaryDecodingError`.
  public init(decoding request: ArraySlice<UInt8>) throws {
    self.init()
    let isRead = request.withUnsafeBytes { (try? readUsual($0, of: request)) ?? false }
    if !isRead { self = Self(try Etcdserverpb_RangeRequest(serializedBytes: Bytes(request))) }
  }

  private mutating func readUsual(
    _ bytes: UnsafeRawBufferPointer, of request: ArraySlice<UInt8>
  ) throws(ProtobufError) -> Bool {
    var reader = ProtobufReader(bytes)
    while let field = try reader.next() {
      switch field.number {
      case 1: key = request.part(bytes.range(of: try field.buffer()))
      case 2: rangeEnd = request.part(bytes.range(of: try field.buffer()))
      case 3: limit = try field.int64()
      case 4: revision = try field.int64()
      case 7: serializable = try field.bool()
      default: return false
      }
    }
    return true
  }

  public init(_ request: Etcdserverpb_RangeRequest) {
    self.init(
      key: Bytes(request.key)[...], rangeEnd: Bytes(request.rangeEnd)[...], limit: request.limit,
      revision: request.revision, sortOrder: request.sortOrder, sortTarget: request.sortTarget,
      serializable: request.serializable, keysOnly: request.keysOnly, countOnly: request.countOnly,
      minModRevision: request.minModRevision, maxModRevision: request.maxModRevision,
      minCreateRevision: request.minCreateRevision, maxCreateRevision: request.maxCreateRevision)
  }
}
