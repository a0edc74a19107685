import ApusBase
public import ApusDiagnosis
import ApusUsage
import EtcdAPI
import Synchronization

/// A member's latest events. Any thread may use it.
public final class EventList: Sendable {
  static let countMax = 1000

  private let events = Mutex<[ClusterEvent]>([])

  public init() {}

  public func append(_ event: ClusterEvent) {
    events.withLock { events in
      if events.count == Self.countMax { events.removeFirst() }
      events.append(event)
    }
  }

  func events(after number: Int64) -> [ClusterEvent] {
    events.withLock { $0.filter { $0.number > number } }
  }
}

/// The service `apuspb.Events`, which etcd does not have. It needs neither the store nor a quorum.
extension Services {
  private static let eventRequestBytesMax = 1024

  func serveEvents(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    guard message.count <= Self.eventRequestBytesMax else { throw EtcdError.requestTooLarge }
    guard let request = UsageMessage.decode(Bytes(message)),
      let after: Int64 = (request["after"] ?? .int(0)).integer()
    else {
      throw EtcdError(
        .invalidArgument,
        "apus: a request for events is a JSON object, in which \"after\" is an event's number")
    }
    guard pipeline.admission.admits(call, message, weight: AnswerWeight.list) else { return }
    let settings = pipeline.member.settings
    call.reply(
      UsageMessage.encode([
        "member_id": .string(settings.member.hex),
        "time_us": .int(WallClock.now.wholeMicroseconds),
        "events": .array(settings.events.events(after: after).map(\.json)),
      ]))
  }
}
