import ApusBase
import FoundationEssentials

extension Decodable {
  init?(json: Bytes) {
    guard let value = try? JSONDecoder().decode(Self.self, from: Data(json)) else { return nil }
    self = value
  }
}

extension Encodable {
  /// The content of a file that people may read. Only a floating-point number can fail to encode.
  var jsonFile: Bytes {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    guard let data = try? encoder.encode(self) else {
      preconditionFailure("\(Self.self) is no JSON")
    }
    return Bytes(data) + [UInt8(ascii: "\n")]
  }
}
