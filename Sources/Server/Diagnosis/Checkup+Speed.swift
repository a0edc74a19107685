// What makes requests wait.

import ApusBase

extension Checkup {
  /// Fewer times than this say nothing about the slowest hundredth.
  private static let samplesMin = 100
  private static let logSyncSecondsMax = 0.010
  private static let commitSecondsMax = 0.050
  private static let descriptorShareMax = 0.8
  private static let pendingEventsMax = 1000.0

  /// The latest times if there are enough, else all since the member has started.
  private static func recent(
    _ name: String, of member: MemberFigures
  ) -> (times: LatencyHistogram, isRecent: Bool)? {
    guard let all = member.metrics?.times(name) else { return nil }
    let latest = member.earlier.map { all.since($0.times(name)) }
    if let latest, latest.count >= samplesMin { return (latest, true) }
    return (all, false)
  }

  /// One of the two things that a disk is waited for.
  private struct DiskTime {
    let metric: String
    let name: String
    let secondsMax: Double
    let advice: String
  }

  private static let diskTimes = [
    DiskTime(
      metric: "etcd_disk_wal_fsync_duration_seconds", name: "WAL fsyncs",
      secondsMax: logSyncSecondsMax,
      advice:
        "every write waits for an fsync; move the WAL to a faster, dedicated disk (--wal-dir), "
        + "or stop other processes from writing to this disk"),
    DiskTime(
      metric: "etcd_disk_backend_commit_duration_seconds", name: "database commits",
      secondsMax: commitSecondsMax,
      advice: "the disk is overloaded; use a faster disk, or write fewer and smaller values"),
  ]

  static func disk(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("disk")
    var seen: [String] = []
    for kind in diskTimes {
      var worst: LatencyHistogram.Span?
      var isFew = false
      for member in figures.members where member.answer != nil {
        guard let found = recent(kind.metric, of: member),
          let span = found.times.quantile(0.99)
        else { continue }
        guard found.times.count >= samplesMin else {
          isFew = true
          continue
        }
        if span.above > worst?.above ?? -1 { worst = span }
        if span.above >= kind.secondsMax {
          let since =
            found.isRecent
            ? "in the last \(NumberText.time(seconds: figures.window))" : "since it started"
          outcome.warn(
            "\(member.label): 1 % of the \(kind.name) take longer than"
              + " \(NumberText.time(seconds: span.above)) (\(NumberText.grouped(found.times.count))"
              + " \(since))", kind.advice)
        }
      }
      if let worst {
        seen.append(
          worst.within.isFinite
            ? "99 % of the \(kind.name) finish within \(NumberText.time(seconds: worst.within))"
            : "1 % of the \(kind.name) take longer than \(NumberText.time(seconds: worst.above))")
      } else {
        outcome.unseen.append("\(kind.name): \(isFew ? "too few samples" : "no metrics")")
      }
    }
    outcome.seen = seen.joined(separator: ", ")
    return outcome
  }

  static func network(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("network")
    guard figures.members.count > 1 else {
      outcome.seen = "single-member cluster"
      return outcome
    }
    let timeout = figures.electionTimeout.inSeconds
    var worst: LatencyHistogram.Span?
    for member in figures.members where member.answer != nil {
      let name = "etcd_network_peer_round_trip_time_seconds"
      guard let span = member.metrics?.times(name)?.quantile(0.95) else { continue }
      if span.above > worst?.above ?? -1 { worst = span }
      // Ten round trips to a timeout, as a lost message or two must not cost the leader its place.
      if span.above * 10 > timeout {
        outcome.warn(
          "\(member.label): the round-trip time to its peers exceeds "
            + "\(NumberText.time(seconds: span.above)), with an election timeout of "
            + "\(NumberText.time(seconds: timeout))",
          "on all members, set --heartbeat-interval to the round-trip time and "
            + "--election-timeout to ten times that"
        )
      }
    }
    if let worst {
      outcome.seen =
        "the round-trip time between members is at most "
        + "\(NumberText.time(seconds: worst.within)), with an assumed election timeout of "
        + "\(NumberText.time(seconds: timeout))"
    } else {
      outcome.unseen = ["round-trip times between members: no samples yet"]
    }
    return outcome
  }

  static func load(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("load")
    var shares: [Double] = []
    for member in figures.members {
      guard let metrics = member.metrics else { continue }
      if let used = metrics["process_open_fds"], let limit = metrics["process_max_fds"], limit > 0 {
        shares.append(used / limit)
        if used / limit > descriptorShareMax {
          outcome.warn(
            "\(member.label) has \(NumberText.grouped(Int(used))) of \(NumberText.grouped(Int(limit)))"
              + " file descriptors open",
            "find the client with too many connections, or raise the"
              + " limit (LimitNOFILE)")
        }
      }
      if let late = member.growth("etcd_server_heartbeat_send_failures_total"), late > 0 {
        outcome.warn(
          "\(member.label) sent \(Int(late)) heartbeats late in the last "
            + "\(NumberText.time(seconds: figures.window))",
          "check its disk and CPU for overload, because its peers may elect a new leader")
      }
      if let slow = member.growth("etcd_server_slow_apply_total"), slow > 0 {
        outcome.warn(
          "\(member.label) took more than 100 ms for each of \(Int(slow)) requests in the last "
            + "\(NumberText.time(seconds: figures.window))",
          "look for large range requests and transactions in its log, and check its CPU usage")
      }
    }
    if let share = shares.max() {
      outcome.seen =
        "no slow requests, no late heartbeats, \(NumberText.fixed(share * 100, decimals: 0)) % of the"
        + " file descriptors used"
    } else {
      outcome.unseen = ["no metrics"]
    }
    return outcome
  }

  static func watches(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("watches")
    var watchers = 0.0
    for member in figures.members {
      guard let metrics = member.metrics, let all = metrics["etcd_debugging_mvcc_watcher_total"]
      else { continue }
      watchers += all
      outcome.seen = "\(NumberText.grouped(Int(watchers))) open, none is behind"
      // Behind at one moment is everybody who has just begun.
      let names = [
        "etcd_debugging_mvcc_slow_watcher_total", "etcd_debugging_mvcc_pending_events_total",
      ]
      let now = names.map { metrics[$0] ?? 0 }
      let before = names.map { member.earlier?[$0] ?? 0 }
      if min(now[0], before[0]) > 0 || min(now[1], before[1]) > pendingEventsMax {
        outcome.warn(
          "\(member.label): \(Int(now[0])) of \(NumberText.grouped(Int(all))) watches are "
            + "behind, \(NumberText.grouped(Int(now[1]))) events are pending",
          "a client reads events more slowly than keys change; watch fewer keys, or receive and "
            + "process events on separate threads")
      }
    }
    if outcome.seen.isEmpty { outcome.unseen = ["no metrics"] }
    return outcome
  }
}
