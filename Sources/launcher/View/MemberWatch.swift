// Asks the members again and again what they are doing.

import ApusBase
import EtcdAPI
import EtcdClient

/// What one member has said of itself.
struct MemberAnswer: Equatable, Sendable {
  let role: MemberRole
  let term: UInt64
  let revision: Int64
  let index: UInt64
  let appliedIndex: UInt64
}

extension MemberAnswer {
  init(_ status: Etcdserverpb_StatusResponse) {
    role =
      status.leader == 0
      ? .leaderless
      : status.leader == status.header.memberID ? .leader : status.isLearner ? .learner : .follower
    term = status.raftTerm
    revision = status.header.revision
    index = status.raftIndex
    appliedIndex = status.raftAppliedIndex
  }
}

extension EtcdClient {
  /// What a member says of itself; nil if it does not within half a second.
  func answer(at url: String) async -> MemberAnswer? {
    guard let endpoint = try? Endpoint(url) else { return nil }
    let status = try? await status(endpoint: endpoint, timeout: .after(.milliseconds(500)))
    return status.map { MemberAnswer($0) }
  }
}

/// The members' answers over time, as rates.
struct MemberWatch {
  /// A minute of them.
  private static let ticksMax = 120

  /// One member's latest answer.
  private struct Track {
    /// A process of the member, so that rates do not reach across its end.
    let run: Int
    let answer: MemberAnswer
    let time: Instant
    var writesPerSecond: Double?
  }

  private var tracks: [Int: Track] = [:]
  private(set) var writes: [Double] = []

  /// - Parameter answer: nil if the member did not say anything.
  mutating func add(_ answer: MemberAnswer?, of member: Int, run: Int, at time: Instant) {
    guard let answer else {
      tracks[member] = nil
      return
    }
    var track = Track(run: run, answer: answer, time: time)
    if let before = tracks[member], before.run == run, time > before.time {
      track.writesPerSecond =
        Double(max(0, answer.revision - before.answer.revision)) / time.seconds(since: before.time)
    }
    tracks[member] = track
  }

  /// Ends a round: what the cluster has written is what the member of most revisions has.
  mutating func endRound() {
    let newest = tracks.values.max { $0.answer.revision < $1.answer.revision }
    writes.append(newest?.writesPerSecond ?? 0)
    if writes.count > Self.ticksMax { writes.removeFirst() }
  }

  func row(_ report: MemberReport, of member: Int, run: Int) -> MemberRow {
    let track = report.pid == nil ? nil : tracks[member].flatMap { $0.run == run ? $0 : nil }
    let newest = tracks.values.map(\.answer.index).max() ?? 0
    return MemberRow(
      report: report, role: track?.answer.role, term: track?.answer.term,
      writesPerSecond: track?.writesPerSecond,
      behind: track.map { newest - min(newest, $0.answer.appliedIndex) })
  }

  /// Who leads in the newest term.
  var leader: (member: Int, term: UInt64)? {
    tracks.filter { $0.value.answer.role == .leader }
      .max { $0.value.answer.term < $1.value.answer.term }
      .map { ($0.key, $0.value.answer.term) }
  }
}
