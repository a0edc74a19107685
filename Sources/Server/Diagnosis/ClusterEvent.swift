public import ApusBase

/// Something that has happened to a member's place in the cluster. It never contains a key.
public struct ClusterEvent: Equatable, Sendable {
  public enum Kind: String, Sendable {
    case start, stall, campaign, vote, leader, commits, peer, snapshot, membership, alarm
    case catchUp = "catch-up"
  }

  public enum Role: String, Sendable { case leaderless, candidate, follower, learner, leader }

  /// Rises with each event of a member, also across its restarts.
  public var number: Int64
  /// Unix time in microseconds, by the member's clock.
  public var time: Int64
  public var kind: Kind
  /// A sentence without its subject, which is the member.
  public var text: String
  /// The member's role after the event.
  public var role: Role
  /// For ``Kind/commits`` and ``Kind/stall``: the length of the pause that has ended, in microseconds.
  public var pause: Int64?

  public init(number: Int64, time: Int64, kind: Kind, text: String, role: Role, pause: Int64?) {
    (self.number, self.time, self.kind) = (number, time, kind)
    (self.text, self.role, self.pause) = (text, role, pause)
  }

  public var json: JSONValue {
    [
      "number": .int(number), "time_us": .int(time), "kind": .string(kind.rawValue),
      "text": .string(text), "role": .string(role.rawValue), "pause_us": pause.map(JSONValue.int),
    ]
  }

  /// Nil also for a kind that a later release has added.
  public init?(json: JSONValue) {
    guard let number: Int64 = json["number"]?.integer(),
      let time: Int64 = json["time_us"]?.integer(), let text = json["text"]?.text,
      let kind = json["kind"]?.text.flatMap(Kind.init),
      let role = json["role"]?.text.flatMap(Role.init)
    else { return nil }
    self.init(
      number: number, time: time, kind: kind, text: text, role: role,
      pause: json["pause_us"]?.integer())
  }
}
