import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import RaftActor
import StoreActor

/// A request that is kept until its call ends, in case it turns out to be slow.
enum RememberedRequest {
  case message(Bytes)
  /// The Raft entry that wraps the request.
  case entry(Bytes)
  /// A ``KeyRead`` of the call's subject, which needs no copy.
  case keyRead(isSerializable: Bool)
}

/// Explains slow calls.
extension Call {
  /// - Parameter message: must be held anyway while the call waits, so that it costs only a reference.
  func remember(_ message: Bytes) {
    if method.requestKind != nil { request = .message(message) }
  }

  func remember(entry: Bytes) {
    if method.requestKind != nil || method.mayWriteKeys && !method.mayLast {
      request = .entry(entry)
    }
  }

  /// Reports a call that has ended in any way, if it was slow or is sampled.
  @inline(__always)
  func reportTimes(code: Int, failure: String?) {
    if trace != nil || pipeline.member.now - startedAt > pipeline.member.slowCallMin {
      explain(code: code, failure: code == 0 ? nil : failure)
    }
    request = nil
  }

  @inline(never)
  private func explain(code: Int, failure: String?) {
    let member = pipeline.member
    // By the cached time, a call that is answered at once would have an empty span.
    let now = trace == nil ? member.now : member.host.now
    begin(.serve, at: now)
    trace?.ended(self, at: now, code: code, failure: failure)
    let took = now - startedAt
    // etcd explains a call for keys from 100 ms on (`traceThreshold` in etcdserver/v3_server.go).
    let isSlowForKeys = method.requestKind != nil && took - times[.send] > member.slowApply
    guard method.hasSteps, isSlowForKeys || took > member.slowRequest else { return }
    let isSlowRange = isSlowForKeys && method.requestKind == .range
    let level: LogLevel = isSlowRange || took > member.slowRequest ? .warn : .info
    let record = SlowCalls.Record(
      method: method, key: key, client: ShortKey(Bytes(clientName.utf8)), code: code, times: times)
    member.slowCalls.keep(record, took: took, now: now)
    guard member.log.isEnabled(level),
      let skipped = member.log.isEnabled(.debug)
        ? 0 : member.slowCalls.admitToLog(isWarning: level == .warn, now: now)
    else { return }
    log(took: took, isSlowRange: isSlowRange, failure: failure, skipped: skipped)
  }

  /// Logs etcd's two warnings about slow requests, with the explanation after etcd's fields. A call
  /// that is too quick for either gets a line in place of etcd's `trace[ID]`.
  private func log(took: Duration, isSlowRange: Bool, failure: String?, skipped: Int) {
    let (member, text, client) = (pipeline.member, requestText, clientName)
    let key = key.withBytes { $0.isEmpty ? nil : String(escaping: $0) }
    func addExplanation(to fields: inout LogLineEncoder) {
      fields.add("error", failure)
      fields.add("key", key)
      fields.add("client", client)
      fields.add("cause", times.longest.name)
      fields.add("steps", times.steps.map { "\($0.name) \(GoDuration.format(times[$0]))" })
      fields.add("trace-id", trace?.context.traceText)
      fields.add("skipped-requests", skipped > 0 ? skipped : nil)
    }
    if isSlowRange {
      member.log.warn("apply request took too long") { fields in
        fields.add("took", took)
        fields.add("expected-duration", member.slowApply)
        fields.add("prefix", "read-only range ")
        fields.add("request", text)
        fields.add("response", "size:\(sentBytes)")
        addExplanation(to: &fields)
      }
    } else if took <= member.slowRequest {
      member.log.info("slow request") { fields in
        fields.add("took", took)
        fields.add("method", method.name.method)
        addExplanation(to: &fields)
      }
    }
    guard took > member.slowRequest else { return }
    member.log.warn("request stats") { fields in
      fields.add("start time", Self.startTime(took))
      fields.add("time spent", took)
      fields.add("remote", connection?.stream.peerAddress)
      fields.add("response type", rpc.path)
      fields.add("request count", hasRequest ? 1 : 0)
      fields.add("request size", requestBytes)
      fields.add("response count", failure == nil ? 1 : 0)
      fields.add("response size", sentBytes)
      fields.add("request content", text)
      addExplanation(to: &fields)
    }
  }

  /// Empty if the request has none. A request that never reached its service has no subject.
  private var key: ShortKey {
    if let subject { return subject.key }
    guard case .message(let message) = request else { return ShortKey([]) }
    return ShortKey(message.withUnsafeBytes { AuditedRequest(method, $0).firstKey } ?? [])
  }

  /// The request in etcd's words; empty if it was not kept.
  private var requestText: String {
    switch request {
    case nil: return ""
    case .entry(let entry): return RequestText.request(inEntry: entry) ?? ""
    // It has not been validated, and may hold any number of operations.
    case .message(let message) where method == .txn && message.count > Limits.smallResponseBytes:
      return "size:\(message.count)"
    case .message(let message):
      return method.requestKind.map { RequestText.request($0, message) } ?? ""
    case .keyRead(let isSerializable):
      var message = ProtobufWriter()
      subject?.key.withBytes { message.field(1, $0) }
      message.field(7, isSerializable)
      return RequestText.request(.range, message.bytes)
    }
  }

  private static func startTime(_ took: Duration) -> String {
    var encoder = LogLineEncoder(format: .console)
    encoder.timestamp(LogTime(WallClock.now - took))
    return String(decoding: encoder.bytes, as: UTF8.self)
  }
}

extension APIMethod {
  /// How to decode the request for the server log. Requests about users and roles are never logged.
  fileprivate var requestKind: InternalRequestEnvelope.Kind? {
    switch self {
    case .range, .rangeStream: .range
    case .put: .put
    case .txn: .txn
    case .deleteRange: .deleteRange
    case .compact: .compaction
    case .leaseGrant: .leaseGrant
    case .leaseRevoke: .leaseRevoke
    default: nil
    }
  }

  /// False for calls that stay open on purpose, whose duration says nothing about the member.
  var hasSteps: Bool { !mayLast && self != .healthWatch }
}

extension ShortKey {
  init(_ bytes: Bytes) { self = bytes.withUnsafeBytes { ShortKey(beginningOf: $0) } }
}

extension String {
  /// A key as printable text, with Go's escapes for all other bytes.
  init(escaping key: some Sequence<UInt8>) {
    self.init(decoding: GoText.quote(key).utf8.dropFirst().dropLast(), as: UTF8.self)
  }
}
