public import ApusBase
import ApusScheduling
import EtcdAPI

/// A WatchResponse: the encoded fields before its events, and those events.
public struct WatchMessage: Sendable {
  public let head: Bytes
  public let events: ArraySlice<WatchEvent>
  public let byteCount: Int
}

/// Turns watch outputs into encoded etcdserverpb.WatchResponse messages. Usable on any thread.
///
/// Events are spliced in as they were encoded once; only the header and the watch id differ between
/// the watchers of a key, and the header of successive outputs is mostly the same.
public struct WatchResponseEncoder: Sendable {
  /// The maximum encoded size of the header, the watch ID and the fragment flag.
  public static let headBytesMax = 70

  private var encoder: ResponseEncoder
  private let fragmentBytes: Int
  /// The last header, encoded as field 1 of a response, and its revision.
  private var header: Bytes = []
  private var headerRevision: Int64 = -1
  /// The last batch's events, which are joined once a second watcher gets them too.
  private var lastList: (number: UInt64?, joined: Bytes) = (nil, [])

  /// - Parameter fragmentBytes: the size from which a response is fragmented, if its watcher allows
  ///   it.
  public init(cluster: ClusterID, member: MemberID, fragmentBytes: Int) {
    encoder = ResponseEncoder(clusterID: cluster, memberID: member, raftTerm: 0)
    self.fragmentBytes = fragmentBytes
  }

  /// Writes an output as one message, with a copy of its events.
  public mutating func write(_ output: WatchOutput, term: Term, to writer: inout ProtobufWriter) {
    switch output {
    case .events(let batch):
      writeHead(batch.watchID, batch.headerRevision, term, to: &writer)
      writeEvents(of: batch, to: &writer)
    case .progress(let watchID, let revision): writeHead(watchID, revision, term, to: &writer)
    case .created(let watchID, let revision):
      writeHead(watchID, revision, term, to: &writer)
      writer.field(3, true)
    case .refused(let reason, let revision):
      writeHead(-1, revision, term, to: &writer)
      writer.field(3, true)
      writer.field(4, true)
      writer.field(6, reason.utf8)
    case .canceled(let watchID, let revision):
      writeHead(watchID, revision, term, to: &writer)
      writer.field(4, true)
    case .compacted(let watchID, let compactRevision, _):
      writeHead(watchID, 0, term, to: &writer)
      writer.field(4, true)
      writer.field(5, signed: compactRevision)
    case .damaged(let watchID):
      writeHead(watchID, 0, term, to: &writer)
      writer.field(4, true)
      writer.field(6, EtcdError(KVError.damagedValue).message.utf8)
    case .denied(let watchID):
      writeHead(watchID, 0, term, to: &writer)
      writer.field(4, true)
      writer.field(6, EtcdError.permissionDenied.message.utf8)
    case .loginEnded: preconditionFailure("the end of a stream is no message")
    }
  }

  /// The message of a batch, or its fragments, without a copy of the events.
  public mutating func messages(of batch: WatchBatch, term: Term) -> [WatchMessage] {
    var messages: [WatchMessage] = []
    var rest = batch.events[...]
    while !rest.isEmpty {
      let (count, bytes) = rest.leading(
        bytesMax: batch.fragment ? fragmentBytes - Self.headBytesMax - 1 : .max)
      var head = ProtobufWriter()
      writeHead(batch.watchID, batch.headerRevision, term, to: &head)
      head.field(7, count < rest.count)
      messages.append(
        WatchMessage(
          head: head.bytes, events: rest.prefix(count), byteCount: head.bytes.count + bytes))
      rest = rest.dropFirst(count)
    }
    return messages
  }

  private mutating func writeEvents(of batch: WatchBatch, to writer: inout ProtobufWriter) {
    if let number = batch.listNumber, number == lastList.number,
      batch.bytes <= Limits.smallResponseBytes
    {
      if lastList.joined.isEmpty { lastList.joined = Bytes(joining: batch.events.map(\.encoded)) }
      writer.raw(lastList.joined)
    } else {
      lastList = (batch.listNumber, [])
      for event in batch.events { writer.raw(event.encoded) }
    }
  }

  private mutating func writeHead(
    _ watchID: Int64, _ revision: Int64, _ term: Term, to writer: inout ProtobufWriter
  ) {
    if revision != headerRevision || term != encoder.raftTerm {
      (headerRevision, encoder.raftTerm) = (revision, term)
      header = encoder.headerField(revision: revision)
    }
    writer.raw(header)
    writer.field(2, signed: watchID)
  }
}
