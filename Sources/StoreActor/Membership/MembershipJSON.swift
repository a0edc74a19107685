public import ApusBase
public import ApusCompatibility
import FoundationEssentials

/// The JSON context of a membership change.
public struct MemberContext: Equatable, Sendable {
  public var record: MemberRecord
  /// Tells a promotion from an addition: the kind of change is the same.
  public let isPromote: Bool
  /// The learner is added whatever the limit is. Only Apus reads this, so a leader sets it only if
  /// all members run Apus.
  public let isExtraLearner: Bool
  /// The limit by which all members judge this addition of a learner. etcd neither writes nor
  /// reads it.
  public var maxLearners: Int?

  public init(record: MemberRecord, isPromote: Bool = false, isExtraLearner: Bool = false) {
    self.record = record
    self.isExtraLearner = isExtraLearner
    self.isPromote = isPromote
  }

  public init(decoding json: Bytes) throws(MembershipError) {
    do {
      let decoded = try JSONDecoder().decode(Wire.self, from: Data(json))
      record = decoded.record
      isPromote = decoded.isPromote ?? false
      isExtraLearner = decoded.isExtraLearner ?? false
      maxLearners = decoded.maxLearners
    } catch {
      throw .malformed("\(error)")
    }
  }

  /// Nil if the entry leaves the limit to each member's flag.
  var learnerLimit: Int? { isExtraLearner ? .max : maxLearners }

  public func encoded() -> Bytes {
    let json = MemberRecord.json(
      id: record.id, peerURLs: isPromote ? nil : record.peerURLs, name: record.name,
      clientURLs: record.clientURLs, isLearner: record.isLearner, isPromote: isPromote)
    let extra = isExtraLearner ? #","isExtraLearner":true"# : ""
    let limit = maxLearners.map { #","maxLearners":\#($0)"# } ?? ""
    return Bytes(json.dropLast()) + Bytes("\(extra)\(limit)}".utf8)
  }

  fileprivate struct Wire: Decodable {
    var id: UInt64
    var peerURLs: [String]?
    var name: String?
    var clientURLs: [String]?
    var isLearner: Bool?
    var isPromote: Bool?
    var isExtraLearner: Bool?
    var maxLearners: Int?

    var record: MemberRecord {
      MemberRecord(
        id: id, peerURLs: peerURLs ?? [], name: name ?? "", clientURLs: clientURLs ?? [],
        isLearner: isLearner ?? false)
    }
  }
}

extension MemberRecord {
  /// etcd's JSON of a member: empty fields left out, the id a decimal number.
  public func encodedJSON() -> Bytes {
    Self.json(
      id: id, peerURLs: peerURLs, name: name, clientURLs: clientURLs, isLearner: isLearner,
      isPromote: false)
  }

  public init(decodingJSON json: Bytes) throws(MembershipError) {
    self = try MemberContext(decoding: json).record
  }

  /// What the page `/members` of a peer port lists; nil if `json` is no such page.
  public static func list(decodingJSON json: Bytes) -> [MemberRecord]? {
    (try? JSONDecoder().decode([MemberContext.Wire].self, from: Data(json)))?.map(\.record)
  }

  fileprivate static func json(
    id: MemberID, peerURLs: [String]?, name: String, clientURLs: [String], isLearner: Bool,
    isPromote: Bool
  ) -> Bytes {
    let json: JSONValue = [
      "id": .int(id), "peerURLs": peerURLs.map(JSONValue.strings) ?? .null,
      "isLearner": .bool(isLearner).unlessEmpty, "name": .string(name).unlessEmpty,
      "clientURLs": .strings(clientURLs).unlessEmpty, "isPromote": .bool(isPromote).unlessEmpty,
    ]
    return json.encoded
  }
}

extension VersionState {
  /// The page `/version`.
  public func json(server: ReportedVersion = .release(.own), storage: String? = nil) -> String {
    // A store has a version since 3.6, which is that of its cluster.
    let json: JSONValue = [
      "etcdserver": .string(server.description),
      "etcdcluster": .string(clusterVersion ?? "not_decided"),
      "storage": .string(clusterVersion == nil ? "unknown" : storage ?? "\(Release.ownVersion)"),
    ]
    return json.line()
  }
}

extension Membership {
  static func names(decodingJSON json: Bytes) throws -> [String] {
    try JSONDecoder().decode([String].self, from: Data(json))
  }
}

extension DowngradeInfo {
  /// etcd's JSON.
  public func encodedJSON() -> Bytes {
    let json: JSONValue = ["target-version": .string(targetVersion), "enabled": .bool(isEnabled)]
    return json.encoded
  }

  public init(decodingJSON json: Bytes) throws {
    let wire = try JSONDecoder().decode(Wire.self, from: Data(json))
    self.init(isEnabled: wire.enabled ?? false, targetVersion: wire.targetVersion ?? "")
  }

  private struct Wire: Decodable {
    var targetVersion: String?
    var enabled: Bool?

    enum CodingKeys: String, CodingKey {
      case targetVersion = "target-version"
      case enabled
    }
  }
}

/// The membership as etcd's old v2 store: what 3.4 to 3.6 members want beside a snapshot.
extension Membership {
  public func v2StoreJSON() -> Bytes {
    var children = members.map { member in
      let id = member.id.hex
      let raft: JSONValue = [
        "peerURLs": .strings(member.peerURLs), "isLearner": .bool(member.isLearner).unlessEmpty,
      ]
      var leaves = [V2Node.leaf("/0/members/\(id)/raftAttributes", raft.line())]
      if !member.name.isEmpty {
        let attributes: JSONValue = [
          "name": .string(member.name), "clientURLs": .strings(member.clientURLs),
        ]
        leaves.append(.leaf("/0/members/\(id)/attributes", attributes.line()))
      }
      return V2Node.directory("/0/members/\(id)", leaves)
    }
    children = [.directory("/0/members", children)]
    children.append(
      .directory(
        "/0/removed_members",
        removed.map { .leaf("/0/removed_members/\($0.hex)", "removed") }))
    if let version = versions.clusterVersion { children.append(.leaf("/0/version", version)) }
    let root = V2Node.directory(
      "/", [.directory("/0", children), .directory("/1", [])])
    let store: JSONValue = ["Root": root.json, "CurrentIndex": .int(1), "CurrentVersion": .int(2)]
    return store.encoded
  }

  /// Reads the membership out of a v2 store. Nodes of other kinds are ignored.
  public init(decodingV2Store json: Bytes) throws(MembershipError) {
    do {
      let store = try JSONDecoder().decode(V2Store.self, from: Data(json))
      let tree = store.root.children?["0"]?.children ?? [:]
      let members = try (tree["members"]?.children ?? [:]).compactMap { name, node in
        try Self.member(name: name, node: node)
      }
      let removed = (tree["removed_members"]?.children ?? [:]).keys.compactMap {
        MemberID($0, radix: 16)
      }
      self.init(members: members, removed: removed)
      versions.clusterVersion = tree["version"]?.value
    } catch {
      throw .malformed("\(error)")
    }
  }

  private static func member(name: String, node: V2Store.Node) throws -> MemberRecord? {
    guard let id = MemberID(name, radix: 16) else { return nil }
    var record = MemberRecord(id: id, peerURLs: [])
    if let text = node.children?["raftAttributes"]?.value {
      let raft = try JSONDecoder().decode(V2Store.RaftAttributes.self, from: Data(text.utf8))
      record.peerURLs = raft.peerURLs ?? []
      record.isLearner = raft.isLearner ?? false
    }
    if let text = node.children?["attributes"]?.value {
      let attributes = try JSONDecoder().decode(V2Attributes.self, from: Data(text.utf8))
      record.name = attributes.name ?? ""
      record.clientURLs = attributes.clientURLs ?? []
    }
    return record
  }
}

/// What a member publishes about itself in the v2 form.
public struct V2Attributes: Decodable, Sendable {
  public var name: String?
  public var clientURLs: [String]?
  /// Apus's own; etcd passes over what it does not know.
  public var oldestRelease: String?

  public init(decoding json: Bytes) throws(MembershipError) {
    do {
      self = try JSONDecoder().decode(V2Attributes.self, from: Data(json))
    } catch {
      throw .malformed("\(error)")
    }
  }
}

private struct V2Node {
  let json: JSONValue
  let name: String

  static func leaf(_ path: String, _ value: String) -> V2Node {
    V2Node(json: node(path, value: value, children: .null), name: lastComponent(path))
  }

  static func directory(_ path: String, _ children: [V2Node]) -> V2Node {
    let inner = JSONValue.object(children.map { .init($0.name, $0.json) })
    return V2Node(json: node(path, value: "", children: inner), name: lastComponent(path))
  }

  private static func node(_ path: String, value: String, children: JSONValue) -> JSONValue {
    [
      "Path": .string(path), "CreatedIndex": .int(1), "ModifiedIndex": .int(1),
      "ExpireTime": .string("0001-01-01T00:00:00Z"), "Value": .string(value), "Children": children,
    ]
  }

  private static func lastComponent(_ path: String) -> String {
    String(path.split(separator: "/").last ?? "")
  }
}

private struct V2Store: Decodable {
  struct Node: Decodable {
    var value: String?
    var children: [String: Node]?

    enum CodingKeys: String, CodingKey {
      case value = "Value"
      case children = "Children"
    }
  }

  struct RaftAttributes: Decodable {
    var peerURLs: [String]?
    var isLearner: Bool?
  }

  var root: Node

  enum CodingKeys: String, CodingKey { case root = "Root" }
}
