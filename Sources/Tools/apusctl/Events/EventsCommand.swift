// events

import ApusBase
import ApusCommandKit
import ApusDiagnosis
import ApusUsage
import EtcdClient

enum EventsCommand {
  static let spec = CommandSpec(
    "events", "[options]", "Lists elections, lost peers and other events of all members",
    examples: ["events", "events --since 12h", "events --follow -w json"],
    details: """
      Lists what has happened in the cluster: campaigns, votes, changes of leader with their cause,
      peers lost and found, catch-ups, snapshots, changes of membership, and alarms.

      It needs no quorum. Each member keeps its last 1,000 events until it stops, and also writes
      them to its log. The times come from the members' own clocks.
      """,
    group: .cluster,
    flags: [
      FlagSpec("follow", .bool, "false", short: "f", "print new events until Ctrl-C"),
      FlagSpec("since", .duration, "0s", "leave out older events; 0 means none"),
    ], needsWholeName: true, action: run)

  private static let pollInterval = Duration.milliseconds(500)
  /// The members are looked up again after this many polls.
  private static let pollsPerSurvey = 20

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.isEmpty else { throw .badArguments("events takes no arguments") }
    let session = try await call.connect(toleratesOutage: true)
    guard [.simple, .json].contains(session.format) else { throw session.unsupported }
    let since = call.flags.duration("since")
    var reader = EventReader(session, from: since > .zero ? WallClock.now - since : .zero)
    let probe = ClusterProbe(session: session, timeout: EventReader.timeout)
    var survey = try await probe.survey()
    call.console.printError("The times are those of each member's own clock.", .dim)
    let isAnswered = await reader.printNew(of: survey.members)
    guard call.flags.bool("follow") else {
      if isAnswered { return }
      throw CommandFailure(
        CommandFailure.Code.error, "no member has given its events; look into the members' logs")
    }
    for poll in 1... {
      try? await Task.sleep(for: pollInterval)
      if poll % pollsPerSurvey == 0 || reader.mayHaveNewMembers {
        survey = try await probe.survey(after: survey)
      }
      _ = await reader.printNew(of: survey.members)
    }
  }
}

/// Merges the members' events, and remembers how far it has read each member's.
private struct EventReader {
  static let timeout = Duration.seconds(2)

  private let session: Session
  private let start: Int64
  private var lastNumbers: [UInt64: Int64] = [:]
  /// The members that have been reported as missing.
  private var missing: Set<UInt64> = []
  /// Whether the last events suggest that the members or their addresses have changed.
  private(set) var mayHaveNewMembers = false

  /// - Parameter start: a time of ``WallClock``.
  init(_ session: Session, from start: Duration) {
    (self.session, self.start) = (session, start.wholeMicroseconds)
  }

  /// Returns whether any member has given its events.
  mutating func printNew(of members: [MemberFigures]) async -> Bool {
    let names = members.map { ($0.name.isEmpty ? $0.id.hex : $0.name).printable }
    let calls = members.map { [client = session.client, lastNumbers] member in
      Task { await Self.events(of: member, after: lastNumbers[member.id] ?? 0, client) }
    }
    var merged: [(event: ClusterEvent, position: Int)] = []
    var notices: [String] = []
    for (position, member) in members.enumerated() {
      switch await calls[position].value {
      case .success(let events):
        missing.remove(member.id)
        if let last = events.last { lastNumbers[member.id] = last.number }
        for var event in events where event.time >= start {
          // A member writes an ID for a name that it does not know yet.
          for (other, name) in zip(members, names) {
            event.text.replace(other.id.hex, with: name)
          }
          merged.append((event, position))
        }
      case .failure(let error) where missing.insert(member.id).inserted:
        notices.append("\(names[position]) \(Self.explain(error))")
      case .failure: break
      }
    }
    mayHaveNewMembers = merged.contains { [.membership, .catchUp].contains($0.event.kind) }
    let width = names.map(\.count).max() ?? 0
    for (event, position) in merged.sorted(by: { $0.event.time < $1.event.time }) {
      let name = session.console.outputPalette.name(names[position].padded(to: width), of: position)
      if session.format == .json {
        let member = members[position]
        let owner: JSONValue = [
          "member": .string(member.name), "member_id": .string(member.id.hex),
        ]
        session.console.print(owner.appending(event.json).compactText)
      } else {
        let line = "\(Self.localTime(event.time))  \(name)  \(TerminalSafety.escaped(event.text))\n"
        session.console.writeVerbatim(Bytes(line.utf8))
      }
    }
    for notice in notices { session.console.printError(notice, .yellow) }
    return members.contains { !missing.contains($0.id) }
  }

  private static func events(of member: MemberFigures, after number: Int64, _ client: EtcdClient)
    async -> Result<[ClusterEvent], EtcdClientError>
  {
    do throws(EtcdClientError) {
      guard !member.endpoint.isEmpty else {
        throw EtcdClientError(.unavailable, "it has no client URL")
      }
      let response = try await client.rawCall(
        .events, UsageMessage.encode(["after": .int(number)]),
        endpoint: try Endpoint(member.endpoint), timeout: timeout)
      let json = UsageMessage.decode(response)
      guard json?["member_id"]?.text == member.id.hex else {
        throw EtcdClientError(.unavailable, "\(member.endpoint) leads to another member")
      }
      return .success((json?["events"]?.elements ?? []).compactMap(ClusterEvent.init(json:)))
    } catch {
      return .failure(error)
    }
  }

  private static func explain(_ error: EtcdClientError) -> String {
    error.code == .unimplemented
      ? "keeps no events, because it runs etcd or Apus before 0.8.0"
      : "did not answer, so its events are missing: "
        + (error.connectionError ?? error.message).printable
  }

  /// `2006-01-02 15:04:05.000`.
  private static func localTime(_ microseconds: Int64) -> String {
    let seconds = microseconds / 1_000_000
    let time = CalendarTime(seconds, zoneOffset: WallClock.zoneOffset(at: seconds))
    return time.text.replacing("T", with: " ") + "."
      + NumberText.padded(microseconds / 1000 % 1000, 3)
  }
}
