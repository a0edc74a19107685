import ApusBase
import ApusScheduling
import Testing

@testable import StoreActor

@Suite struct QueuedBatchesTests {
  typealias Store = WatchedStore

  @Test func onlyWatchersWithTheSameEventsShareAnArray() {
    var store = Store()
    store.hub.openStream(id: 1)
    for end in ["b", "b", "c"] {
      store.hub.create(stream: 1, request: WatchCreate("a").with { $0.rangeEnd = Array(end.utf8) })
    }
    store.hub.create(stream: 1, request: WatchCreate("z"))
    for key in ["a", "b", "z", "a", "a"] { store.write(Store.put(key)) }
    let events = store.take().compactMap { output -> [WatchEvent]? in
      if case .events(let batch) = output { batch.events } else { nil }
    }
    let revisions: [[Int64]] = [[2, 5, 6], [2, 5, 6], [2, 3, 5, 6], [4]]
    #expect(events.map { $0.map(\.revision.main) } == revisions)
    let addresses = events.map { $0.withUnsafeBufferPointer { Int(bitPattern: $0.baseAddress) } }
    #expect(addresses[0] == addresses[1])
  }

  @Test func anEncoderReusesOnlyEqualEvents() {
    var store = Store()
    store.hub.openStream(id: 1)
    for key in ["a", "a", "a", "b", "b"] { store.hub.create(stream: 1, request: WatchCreate(key)) }
    var encoder = WatchResponseEncoder(cluster: 1, member: 1, fragmentBytes: .max)
    var count = 0
    for keys in [["a", "a"], ["a", "a"], ["a", "b", "a", "b"]] {
      for key in keys { store.write(Store.put(key)) }
      for case .events(let batch) in store.take() {
        var writer = ProtobufWriter()
        encoder.write(.events(batch), term: 1, to: &writer)
        let expected = encoder.messages(of: batch, term: 1)[0]
        #expect(writer.bytes == Bytes(joining: [expected.head] + expected.events.map(\.encoded)))
        count += 1
      }
    }
    #expect(count == 11)
  }

  @Test(arguments: [true, false]) func theHubKeepsNoEventWithoutOutput(isClosed: Bool) {
    var store = Store()
    let memory = Budget()
    store.hub.memory.events = memory
    store.hub.openStream(id: 1)
    store.hub.create(stream: 1, request: WatchCreate("a"))
    store.write(Store.put("a"))
    #expect(memory.used > 0)
    if isClosed { store.hub.closeStream(id: 1) } else { _ = store.take() }
    #expect(memory.used == 0 && !store.hub.hasOutput)
  }
}
