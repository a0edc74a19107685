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
    if let fields = request.withUnsafeBytes({ try? UsualFields(parsing: $0) }) {
      self.init(
        key: request.part(fields.key), rangeEnd: request.part(fields.rangeEnd), limit: fields.limit,
        revision: fields.revision, serializable: fields.serializable)
    } else {
      self.init(try Etcdserverpb_RangeRequest(serializedBytes: Bytes(request)))
    }
  }

  private struct UsualFields {
    var serializable = false
    var key = 0..<0
    var rangeEnd = 0..<0
    var limit: Int64 = 0
    var revision: Int64 = 0

    /// Nil if the request has other fields.
    init?(parsing request: UnsafeRawBufferPointer) throws(ProtobufError) {
      var reader = ProtobufReader(request)
      while let field = try reader.next() {
        switch field.number {
        case 1: key = try field.range()
        case 2: rangeEnd = try field.range()
        case 3: limit = try field.int64()
        case 4: revision = try field.int64()
        case 7: serializable = try field.bool()
        default: return nil
        }
      }
    }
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

extension ArraySlice {
  /// - Parameter offsets: from this slice's beginning.
  fileprivate func part(_ offsets: Range<Int>) -> Self {
    self[startIndex + offsets.lowerBound..<startIndex + offsets.upperBound]
  }
}
