import EtcdAPI
import FoundationEssentials
import Testing

@testable import apusctl

@Test(arguments: [nil, 0, 127, 128, 299] as [Int?])
func aRepeatedKeyIsFoundInSeveralPasses(repeated: Int?) throws {
  let spool = try KeySpool(in: "/tmp")
  for (line, number) in (Array(0..<300) + [repeated ?? 300]).enumerated() {
    var pair = Mvccpb_KeyValue()
    pair.key = Data("key \(number)".utf8)
    try spool.append(KeySpool.Entry(pair: pair, line: line))
  }
  let found = try spool.duplicate(hashesMax: 50)
  #expect(found.map { [$0.first.line, $0.second.line] } == repeated.map { [$0, 300] })
}
