import ApusBase
import RaftActor
import SwiftProtobuf

extension Entry {
  /// This entry as etcd reads it, or nil if its request has no unknown fields or is malformed.
  ///
  /// Since 3.5, etcd logs the fields of a client's request that it does not know, and 3.7 counts those
  /// with a wrong wire type among them. Our quick decoders reject some of these. Apus has always run
  /// them before it proposes, except on a new user's options, which it has encoded as etcd does.
  var withoutUnknownFields: Entry? {
    guard kind == .normal, case .request(let envelope)? = try? EntryPayload(data),
      let kind = envelope.kind, let schema = kind.schema,
      let known = try? data[envelope.payload].withUnsafeBytes({ try schema.knownPart(of: $0) }),
      known.count < envelope.payload.count
    else { return nil }
    var entry = self
    entry.data = InternalRequestEnvelope.wrap(
      kind, payload: known, requestID: envelope.requestID, username: envelope.username,
      authRevision: envelope.authRevision)
    return entry
  }
}

extension RequestSchema {
  /// Cuts a message of etcd's encoder, and each nested one, off at its first unknown field.
  ///
  /// etcd writes those last (`XXX_unrecognized` in api/etcdserverpb/rpc.pb.go), so they need not be
  /// parsed. That matters, because it keeps groups and padded tags that other decoders refuse.
  func knownPart(
    of message: UnsafeRawBufferPointer, depthLeft: Int = Txn.messageDepth(levels: Txn.levelsMax)
  ) throws -> Bytes {
    guard depthLeft >= 0 else { throw BinaryDecodingError.messageDepthLimit }
    var (reader, writer) = (ProtobufReader(message), ProtobufWriter())
    while let next = try Self.nextPlainField(&reader), let field = fields[next.number] {
      if field.isVarint, let value = try? next.uint64() {
        writer.field(next.number, always: value)
      } else if !field.isVarint, let content = try? next.buffer() {
        let known =
          field.content == .message
          ? try field.nested.knownPart(of: content, depthLeft: depthLeft - 1) : Bytes(content)
        writer.field(next.number, always: known)
      } else {
        break
      }
    }
    return writer.bytes
  }

  /// Nil also at a group or an overlong tag, with which no known field begins.
  private static func nextPlainField(_ reader: inout ProtobufReader) throws -> ProtobufReader.Field?
  {
    do {
      return try reader.next()
    } catch {
      guard case .badTag(let tag) = error, tag >> 3 > 0, tag & 7 != 4, tag & 7 <= 5 else {
        throw error
      }
      return nil
    }
  }
}
