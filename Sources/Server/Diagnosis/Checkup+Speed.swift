// What makes requests wait.

import ApusBase

extension Checkup {
  /// Fewer times than this say nothing about the slowest hundredth.
  private static let samplesMin = 100
  private static let logSyncSecondsMax = 0.010
  private static let commitSecondsMax = 0.050
  private static let descriptorShareMax = 0.8
  private static let pendingEventsMax = 1000.0

  /// One of the two things that a disk is waited for.
  private struct DiskTime {
    let metric: String
    let name: String
    let secondsMax: Double
    let advice: String

    /// Nil unless the times are too long. A slow disk finishes few operations, so a quantile alone
    /// would let the fast ones from a minute ago outvote them.
    func complaint(about times: LatencyHistogram, in period: Period) -> String? {
      let isFew = times.count < Checkup.samplesMin
      if let span = times.quantile(isFew ? 0.5 : 0.99), span.above >= secondsMax,
        !isFew || span.above * Double(times.count) >= 1
      {
        return "\(isFew ? "half" : "1 %") of the \(name) take longer than "
          + NumberText.time(seconds: span.above)
      }
      let stall = 10 * secondsMax
      let lost = times.seconds(inThoseAbove: stall)
      // A fiftieth of a long period, and more of a short one, in which a single stall weighs more.
      let length = period.seconds ?? 0
      guard period.isRecent, lost >= max(length / 50, min(2, length / 5), 0.75) else { return nil }
      return "the \(name) that are longer than \(NumberText.time(seconds: stall)) add up to at "
        + "least \(NumberText.time(seconds: lost))"
    }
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
      var unjudged: [MemberFigures] = []
      for member in figures.members {
        let samples = figures.periods(of: member, for: kind.metric).compactMap { period in
          period.counts.times(kind.metric).map { (period: period, times: $0) }
        }
        let enough = samples.last { $0.period.isRecent && $0.times.count >= samplesMin }
        if let span = enough?.times.quantile(0.99) {
          if span.above > worst?.above ?? -1 { worst = span }
        } else if !samples.isEmpty {
          unjudged.append(member)
        }
        for (period, times) in samples where period.isRecent || enough == nil {
          guard let complaint = kind.complaint(about: times, in: period) else { continue }
          outcome.warn(
            "\(member.label): \(complaint) (\(NumberText.grouped(times.count)) \(period.text))",
            kind.advice)
          break
        }
      }
      if let worst {
        seen.append(
          worst.within.isFinite
            ? "99 % of the \(kind.name) finish within \(NumberText.time(seconds: worst.within))"
            : "1 % of the \(kind.name) take longer than \(NumberText.time(seconds: worst.above))")
      }
      if !unjudged.isEmpty {
        outcome.unseen.append("\(kind.name): too few samples from \(unjudged.labels) lately")
      } else if worst == nil {
        outcome.unseen.append("\(kind.name): \(figures.whyNoMetrics)")
      }
    }
    for member in figures.members where figures.window >= 2 && isStuck(member) {
      outcome.warn(
        "\(member.label) has pending writes, but has finished no WAL fsync in the last "
          + NumberText.time(seconds: figures.window),
        "check whether its disk or another member's hangs, unless the writes wait for the write "
          + "rate of a prefix")
    }
    outcome.seen = seen.joined(separator: ", ")
    return outcome
  }

  /// An fsync that has not finished is in no histogram.
  private static func isStuck(_ member: MemberFigures) -> Bool {
    member.answer?.leader ?? 0 != 0
      && [member.earlier, member.metrics].allSatisfy {
        $0?.isSet("etcd_server_proposals_pending") == true
      }
      && member.growth("etcd_disk_wal_fsync_duration_seconds_count") == 0
      && member.growth("etcd_server_proposals_applied_total") == 0
  }

  static func network(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("network")
    guard figures.members.count > 1 else {
      if figures.members.isEmpty {
        outcome.unseen = ["no member answers"]
      } else {
        outcome.seen = "single-member cluster"
      }
      return outcome
    }
    let timeout = figures.electionTimeout.inSeconds
    var worst: LatencyHistogram.Span?
    for member in figures.members where member.answer != nil {
      let name = "etcd_network_peer_round_trip_time_seconds"
      guard let period = member.metrics.map(figures.period),
        let span = period.counts.times(name)?.quantile(0.95)
      else { continue }
      if !period.isRecent {
        outcome.unseen.append("recent round-trip times: not reported by \(member.label)")
      } else if span.above > worst?.above ?? -1 {
        worst = span
      }
      // Ten round trips to a timeout, as a lost message or two must not cost the leader its place.
      let latest = member.earlier.flatMap { member.metrics?.increase(of: name, since: $0) }
      let lasting = lastingRoundTrip(name, in: period.counts, latest: latest)
      if lasting * 10 > timeout {
        outcome.warn(
          "\(member.label): the round-trip time to its peers exceeds "
            + "\(NumberText.time(seconds: lasting)), with an election timeout of "
            + "\(NumberText.time(seconds: timeout))",
          "on all members, set --heartbeat-interval to the round-trip time and "
            + "--election-timeout to ten times that"
        )
      }
    }
    if let worst {
      outcome.seen =
        "the round-trip time between members is \(worst.text), with an assumed election timeout "
        + "of \(NumberText.time(seconds: timeout))"
    } else if outcome.unseen.isEmpty {
      outcome.unseen = ["round-trip times between members: no samples yet"]
    }
    return outcome
  }

  /// The least that a round trip to the farthest peer takes, in seconds. A pause of either process, or
  /// a first handshake, delays single probes. A slow network delays all, including the latest.
  private static func lastingRoundTrip(_ name: String, in period: Metrics, latest: Metrics?)
    -> Double
  {
    let peers = Set(period.series(name + "_bucket").compactMap { $0["To"] })
    return peers.compactMap { peer -> Double? in
      guard let times = period.times(name, to: peer), times.count >= 3 else { return nil }
      let present = latest?.times(name, to: peer)?.quantile(0.1) ?? times.quantile(0.1)
      return [present, times.quantile(0.95)].compactMap { $0?.above }.min()
    }.max() ?? 0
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
            "\(member.label) has \(whole(used)) of \(whole(limit))"
              + " file descriptors open",
            "find the client with too many connections, or raise the"
              + " limit (LimitNOFILE)")
        }
      }
      if let late = member.growth("etcd_server_heartbeat_send_failures_total"), late > 0 {
        outcome.warn(
          "\(member.label) sent \(Int(saturating: late)) heartbeats late in the last "
            + "\(NumberText.time(seconds: figures.window))",
          "check its disk and CPU for overload, because its peers may elect a new leader")
      }
      if let slow = member.growth("etcd_server_slow_apply_total"), slow > 0 {
        outcome.warn(
          "\(member.label) took more than 100 ms for each of \(Int(saturating: slow)) requests in the last "
            + "\(NumberText.time(seconds: figures.window))",
          "look for large range requests and transactions in its log, and check its CPU usage")
      }
    }
    if let share = shares.max() {
      outcome.seen =
        "no slow applies, no late heartbeats, \(NumberText.fixed(share * 100, decimals: 0)) % of"
        + " the file descriptors used"
    } else {
      outcome.unseen = [figures.whyNoMetrics]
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
      outcome.seen = "\(whole(watchers)) open, none is behind"
      // Behind at one moment is everybody who has just begun.
      let names = [
        "etcd_debugging_mvcc_slow_watcher_total", "etcd_debugging_mvcc_pending_events_total",
      ]
      let now = names.map { metrics[$0] ?? 0 }
      let before = names.map { member.earlier?[$0] ?? 0 }
      if min(now[0], before[0]) > 0 || min(now[1], before[1]) > pendingEventsMax {
        outcome.warn(
          "\(member.label): \(Int(saturating: now[0])) of \(whole(all)) watches are "
            + "behind, \(whole(now[1])) events are pending",
          "a client reads events more slowly than keys change; watch fewer keys, or receive and "
            + "process events on separate threads")
      }
    }
    if outcome.seen.isEmpty { outcome.unseen = [figures.whyNoMetrics] }
    return outcome
  }
}
