import ApusBase
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import ApusWebAPI

struct JSONRangePartsTests {
  @Test(arguments: [[2, 0], [1, 3], [2, 1, 2, 0]], [false, true])
  func thePartsMakeTheTextOfTheWhole(rows: [Int], more: Bool) throws {
    let route = try #require(JSONRoute.find("/v3/kv/range"))
    var (whole, text) = (Bytes(), Bytes())
    for (position, count) in rows.enumerated() {
      let part: Bytes = try Etcdserverpb_RangeResponse.with {
        if position == 0 { $0.header.revision = 7 }
        $0.kvs = (0..<count).map { row in .with { $0.key = Data("]}\(position)\(row)".utf8) } }
        if position == rows.count - 1 { ($0.count, $0.more) = (9, more) }
      }.serializedBytes()
      whole += part
      text += JSONRangeParts.text(of: try route.encode(part), isFirst: position == 0)
    }
    #expect(text == (try route.encode(whole)))
  }
}
