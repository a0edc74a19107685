public import ApusBase
public import ApusCompatibility

/// What a member publishes about itself from 3.5 on (membershippb.ClusterMemberAttrSetRequest), and what
/// members of Apus add to it.
///
/// Read by hand: etcd takes names that are no UTF-8, and shows them as U+FFFD.
public struct PublishedMember: Equatable, Sendable {
  public var id: MemberID
  public var name: String
  public var clientURLs: [String]
  /// etcd passes over fields that it does not know.
  public var rule: RecordedRule?

  private static let ruleField = 1000

  public init(id: MemberID, name: String, clientURLs: [String], rule: RecordedRule? = nil) {
    self.id = id
    self.name = name
    self.clientURLs = clientURLs
    self.rule = rule
  }

  public init(decoding bytes: Bytes) throws {
    self.init(id: 0, name: "", clientURLs: [])
    try bytes.withUnsafeBytes { try read($0) }
  }

  private mutating func read(_ buffer: UnsafeRawBufferPointer) throws {
    var reader = ProtobufReader(buffer)
    while let field = try reader.next() {
      switch field.number {
      case 1: id = try field.uint64()
      case 2: try readAttributes(try field.buffer())
      case Self.ruleField:
        rule = RecordedRule(String(decoding: try field.buffer(), as: UTF8.self))
      default: break
      }
    }
  }

  private mutating func readAttributes(_ buffer: UnsafeRawBufferPointer) throws {
    var reader = ProtobufReader(buffer)
    while let field = try reader.next() {
      switch field.number {
      case 1: name = String(decoding: try field.buffer(), as: UTF8.self)
      case 2: clientURLs.append(String(decoding: try field.buffer(), as: UTF8.self))
      default: break
      }
    }
  }

  /// The older form: JSON in a request of the v2 store.
  public var attributesJSON: String {
    let json: JSONValue = [
      "name": .string(name), "clientURLs": .strings(clientURLs),
      "oldestRelease": rule.map { .string("\($0)") },
    ]
    return json.line()
  }

  public var encoded: Bytes {
    var attributes = ProtobufWriter()
    attributes.field(1, Bytes(name.utf8))
    for url in clientURLs { attributes.field(2, always: Bytes(url.utf8)) }
    var writer = ProtobufWriter()
    writer.field(1, id)
    writer.field(2, always: attributes.bytes)
    if let rule { writer.field(Self.ruleField, Bytes(rule.description.utf8)) }
    return writer.bytes
  }
}
