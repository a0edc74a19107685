import ApusActors
import ApusBase
import ApusTestSupport
import EtcdAPI
import SwiftProtobuf
import Synchronization
import Testing

@testable import StoreActor

/// One alarm for many refusals, and one warning before it comes to that.
struct QuotaMonitorTests {
  private final class Host: QuotaHost {
    private let events = Mutex<[String]>([])

    func propose(alarm request: Bytes) {
      let alarm = try? Etcdserverpb_AlarmRequest(serializedBytes: request)
      add("\(alarm?.action ?? .get) \(alarm?.alarm ?? .none) of \(alarm?.memberID ?? 0)")
    }

    func alarmSettled() { add("settled") }
    func warn(_ message: String, usedBytes: Int64, quotaBytes: Int64) { add("warn \(usedBytes)") }

    private func add(_ event: String) { events.withLock { $0.append(event) } }

    func take() -> [String] {
      events.withLock { events in
        defer { events = [] }
        return events
      }
    }
  }

  private let host = Host()
  private let executor = StepExecutor()
  private let monitor: QuotaMonitor

  init() {
    monitor = QuotaMonitor(
      member: 7, quota: 1000, inbox: Inbox(name: "quota", limit: 10), executor: executor,
      host: host)
    monitor.start()
  }

  private func tell(_ inputs: QuotaInput...) -> [String] {
    for input in inputs { monitor.inbox.send(input) }
    executor.run()
    return host.take()
  }

  private func space(_ used: Int64, _ policy: SpacePolicy = .manual, isRaised: Bool = false)
    -> QuotaInput
  {
    .space(
      StoreSpace(
        policy: policy, usedBytes: used, quotaBytes: 1000, leftBytes: 1000 - used, keptBytes: 0,
        shortage: .none, compactRevision: 0, isCompacting: false, alarmIsRaised: isRaised,
        diskHasRoom: true))
  }

  @Test func manyRefusalsRaiseOneAlarm() {
    let refusals = tell(.exceeded(alarmIsRaised: false), .exceeded(alarmIsRaised: false))
    #expect(refusals == ["warn 0", "activate nospace of 7"])
    #expect(tell(.settled(true)) == ["settled"])
    #expect(tell(.exceeded(alarmIsRaised: true)) == ["settled"], "there is nothing to wait for")
    #expect(tell(.exceeded(alarmIsRaised: false)).count == 2, "an operator has cleared it")
  }

  @Test func aFullStoreIsToldOnceUntilThereIsRoom() {
    #expect(tell(space(899)) == [])
    #expect(tell(space(900), space(950)) == ["warn 900"])
    #expect(tell(space(850), space(900)) == [])
    #expect(tell(space(700), space(900)) == ["warn 900"])
  }

  @Test func onlyTheMemberThatMakesRoomClearsItsAlarm() {
    #expect(tell(space(100, isRaised: true)) == [])
    let cleared = tell(space(100, .auto, isRaised: true), space(100, .auto, isRaised: true))
    #expect(cleared == ["warn 100", "deactivate nospace of 7"])
  }
}
