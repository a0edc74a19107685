import ApusBase
import StoreActor

/// A change that one of 10,000 watchers of single keys gets, and one of 10,000 watchers of prefixes.
struct MatchPath {
  private func key(_ number: Int) -> String { "match/\(100_000 + number % 10_000)" }

  private func create(_ key: String, to end: String = "") -> WatchCreate {
    WatchCreate(key: Bytes(key.utf8), rangeEnd: Bytes(end.utf8))
  }

  func run(_ count: Int) {
    var hub = WatchHub(currentRevision: 1, compactRevision: 0)
    hub.openStream(id: 1)
    for number in 0..<10_000 {
      hub.create(stream: 1, request: create(key(number)))
      hub.create(stream: 1, request: create(key(number) + "/", to: key(number) + "0"))
    }
    _ = hub.takeOutput()
    for revision in 2..<Int64(count / 2 + 2) {
      let name = key(Int(revision) * 7)
      hub.notify(
        [
          change(Bytes(name.utf8), revision), change(Bytes("\(name)/x".utf8), revision, sub: 1),
        ],
        revision: revision
      ) { _ in nil }
      _ = hub.takeOutput()
    }
    precondition(hub.statistics.eventsDelivered == UInt64(count / 2 * 2), "not all were matched")
  }
}

private func change(_ key: Bytes, _ revision: Int64, sub: Int64 = 0) -> Change {
  var writer = ProtobufWriter()
  writer.field(1, key)
  writer.field(3, signed: revision)
  writer.field(5, Bytes(repeating: 7, count: 256))
  return Change(
    kind: .put, key: key, revision: Revision(main: revision, sub: sub), keyValue: writer.bytes)
}
