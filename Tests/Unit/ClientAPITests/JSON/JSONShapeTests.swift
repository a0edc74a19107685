import ApusBase
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import ApusWebAPI

struct JSONShapeTests {
  @Test(arguments: 1...200 as ClosedRange<UInt64>)
  func theTextIsThatOfTheLibrary(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    func number() -> Int64 { [0, 1, -1, 300, .max, .min][Int(random.next() % 6)] }
    func list<Element>(_ make: () -> Element) -> [Element] {
      (0..<random.next() % 9).map { _ in make() }
    }
    func data() -> Data { Data(list { UInt8(truncatingIfNeeded: random.next()) }) }
    func pair() -> Mvccpb_KeyValue {
      .with {
        ($0.key, $0.value, $0.lease) = (data(), data(), number())
        ($0.createRevision, $0.modRevision, $0.version) = (number(), number(), number())
      }
    }
    let header = Etcdserverpb_ResponseHeader.with {
      ($0.clusterID, $0.memberID) = (random.next(), random.next())
      ($0.revision, $0.raftTerm) = (number(), number().magnitude)
    }
    let range = Etcdserverpb_RangeResponse.with {
      if number() > 0 { $0.header = header }
      ($0.kvs, $0.more, $0.count) = (list(pair), number() > 0, number())
    }
    let watch = Etcdserverpb_WatchResponse.with {
      ($0.header, $0.watchID, $0.fragment) = (header, number(), number() > 0)
      $0.events = list {
        .with {
          ($0.type, $0.kv) = (number() > 0 ? .put : .delete, pair())
          if number() > 0 { $0.prevKv = pair() }
        }
      }
    }
    try compare(range, .rangeResponse)
    try compare(watch, .watchResponse)
  }

  private func compare<Response: Message>(_ response: Response, _ shape: JSONShape) throws {
    let message: Bytes = try response.serializedBytes()
    #expect(try shape.json(of: message) == JSONMapping.encode(Response.self, message))
  }

  /// An unknown field, a default value, fields out of order, a repeated one, and a truncated one.
  @Test(
    arguments: [[0x28, 1], [0x20, 0], [0x20, 1, 0x18, 1], [0x20, 1, 0x20, 2], [0x12, 5]] as [Bytes])
  func unusualMessagesAreLeftToTheLibrary(message: Bytes) {
    #expect(JSONShape.rangeResponse.json(of: message) == nil)
  }
}
