import ApusBase
import Testing

@testable import ApusClientAPI

struct AgendaTests {
  @Test(arguments: 1...10 as ClosedRange<UInt64>)
  func eachIDIsDueOnceAtItsEarliestTime(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    var (agenda, model, now) = (Agenda(), [UInt64: Instant](), Instant.zero + .seconds(1000))
    for _ in 0..<1000 {
      let (id, ticks) = (random.next() % 30, Int(random.next() % 50))
      switch random.next() % 5 {
      case 0:
        agenda.remove(id)
        model[id] = nil
      case 1:
        now = now + .milliseconds(ticks == 0 ? 86_400_000 : 100 * (ticks % 3))
        #expect(agenda.takeDue(now: now) == model.filter { $1 <= now }.keys.sorted())
        model = model.filter { $1 > now }
      default:
        let time = ticks == 0 ? .never : now - .seconds(1) + .milliseconds(100 * ticks)
        agenda.schedule(id, at: time)
        model[id] = min(model[id] ?? .never, time)
      }
    }
  }
}
