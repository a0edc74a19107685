// The results of reads and writes.

import EtcdAPI

extension EtcdClient {
  /// A key with its value and metadata.
  public struct KeyValue: Hashable, Sendable {
    /// The key.
    public let key: Bytes
    /// The value. It is empty if the read excluded values.
    public let value: Bytes
    /// The revision that created the key.
    public let createRevision: Int64
    /// The revision that last changed the key.
    public let modRevision: Int64
    /// The number of writes since the key was created.
    public let version: Int64
    /// The lease that the key is attached to.
    public let lease: Lease?

    init(_ message: Mvccpb_KeyValue) {
      key = Bytes(message.key)
      value = Bytes(message.value)
      createRevision = message.createRevision
      modRevision = message.modRevision
      version = message.version
      lease = message.lease == 0 ? nil : Lease(id: message.lease)
    }
  }

  /// The result of a range read: a collection of key-value pairs.
  public struct KeyValues: RandomAccessCollection, Sendable {
    private let entries: [KeyValue]
    /// The revision that was read. Watch from the next revision to see every later change.
    public let revision: Int64
    /// The number of keys in the range, regardless of the read's limit.
    public let total: Int

    /// - Parameter requested: the request's revision. The header has the latest one instead.
    init(_ response: Etcdserverpb_RangeResponse, at requested: Int64 = 0) {
      entries = response.kvs.map { KeyValue($0) }
      revision = requested > 0 ? requested : response.header.revision
      total = Int(response.count)
    }

    /// Always 0.
    public var startIndex: Int { 0 }
    /// The number of keys returned.
    public var endIndex: Int { entries.count }
    /// The key-value pair at this position.
    public subscript(index: Int) -> KeyValue { entries[index] }
  }

  /// The result of a put.
  public struct PutResult: Sendable {
    /// The revision of the write.
    public let revision: Int64
    /// The previous key-value pair, if it was requested and existed.
    public let previous: KeyValue?

    init(_ response: Etcdserverpb_PutResponse) {
      revision = response.header.revision
      previous = response.hasPrevKv ? KeyValue(response.prevKv) : nil
    }
  }

  /// The result of a deletion.
  public struct DeleteResult: Sendable {
    /// The revision after the deletion.
    public let revision: Int64
    /// The number of keys deleted.
    public let count: Int
    /// The deleted key-value pairs, if they were requested.
    public let previous: [KeyValue]

    init(_ response: Etcdserverpb_DeleteRangeResponse) {
      revision = response.header.revision
      count = Int(response.deleted)
      previous = response.prevKvs.map { KeyValue($0) }
    }
  }
}
