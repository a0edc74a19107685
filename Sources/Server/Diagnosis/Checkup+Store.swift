// What is in the store, and how much of it.

import ApusBase

extension Checkup {
  private static let quotaShareMax = 0.8
  /// One WAL segment, and four of them.
  private static let freeDiskBytesCritical = 64e6
  private static let freeDiskBytesMin = 256e6
  private static let historyMax = 100_000
  private static let compactionSecondsMax = 86_400.0
  /// Two thirds of what a request may have.
  private static let valueBytesMax = 1_000_000
  private static let rewrittenBytesMax = 100_000
  private static let rewritesMin = 20
  private static let hotShare = 0.3
  private static let hotWritesPerSecond = 100.0

  static func space(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("space")
    var fullest: (share: Double, text: String)?
    var quotas: [(name: String, bytes: Double)] = []
    for member in figures.members {
      guard let status = member.answer,
        let told = member.metrics?["etcd_server_quota_backend_bytes"]
      else { continue }
      // Without the flag some say 0, some the default.
      let quota = told > 0 ? told : 2_147_483_648
      quotas.append((member.label, quota))
      let share = Double(status.size) / quota
      let text =
        "\(member.label) uses \(NumberText.size(status.size)) of \(NumberText.size(Int64(saturating: quota)))"
      if share > fullest?.share ?? -1 { fullest = (share, text) }
      guard share > quotaShareMax else { continue }
      let isLoose = Double(status.sizeInUse) < 0.7 * Double(status.size)
      outcome.warn(
        "\(text), \(NumberText.size(status.sizeInUse)) of it for keys and their history",
        isLoose
          ? "reclaim the free space: apusctl defrag --endpoints=\(member.endpoint)"
          : "compact the history, delete keys, or raise --quota-backend-bytes; writes are "
            + "rejected once the quota is reached")
    }
    let isShort =
      !outcome.findings.isEmpty || figures.alarms?.contains { $0.name == "NOSPACE" } == true
    if isShort, let largest = try? figures.keys.get().largestPrefixes, !largest.isEmpty {
      outcome.warn(
        "most space is taken by \(largest.joined(separator: ", "))",
        "apusctl usage PREFIX shows more, and apusctl quota set limits the size, the write rate and "
          + "the leases of a tenant, even during NOSPACE")
    }
    if let first = quotas.first, quotas.contains(where: { $0.bytes != first.bytes }) {
      outcome.warn(
        "quotas differ: "
          + quotas.map { "\($0.name) \(NumberText.size(Int64(saturating: $0.bytes)))" }.joined(
            separator: ", "),
        "set the same --quota-backend-bytes on all members, because the smallest quota limits "
          + "the cluster")
    }
    if let fullest {
      outcome.seen = fullest.text
    } else {
      outcome.unseen = ["quota: \(figures.whyNoMetrics)"]
    }
    checkFreeDisk(figures, &outcome)
    checkPrefixQuotas(figures, &outcome)
    return outcome
  }

  /// Every member reports the use of the whole cluster, so one of them is enough.
  private static func checkPrefixQuotas(_ figures: ClusterFigures, _ outcome: inout Outcome) {
    let pages = figures.members.compactMap(\.metrics)
    guard let metrics = pages.first(where: { !$0.series("apus_prefix_quota_limit").isEmpty })
    else { return }
    var limits: [[String?]: Double] = [:]
    for limit in metrics.series("apus_prefix_quota_limit") {
      limits[[limit["prefix"], limit["resource"]]] = limit.value
    }
    for use in metrics.series("apus_prefix_quota_used") {
      guard let prefix = use["prefix"], let resource = use["resource"],
        let limit = limits[[prefix, resource]], use.value > limit * quotaShareMax,
        let used = Int(exactly: use.value), let allowed = Int(exactly: limit)
      else { continue }
      outcome.warn(
        "prefix \"\(prefix)\" uses \(NumberText.grouped(used)) of its \(resource) quota of "
          + NumberText.grouped(allowed),
        (resource == "write_rate"
          ? "writes beyond the rate have to wait; find the cause with apusctl usage --load PREFIX"
          : "writes beyond the quota are refused; find the cause with apusctl usage"
            + (resource == "leases" ? "" : " PREFIX"))
          + ", or raise the limit with apusctl quota set")
    }
  }

  private static func checkFreeDisk(_ figures: ClusterFigures, _ outcome: inout Outcome) {
    var least: Double?
    // Full disks may be the reason why no member accepts a login.
    for (name, metrics) in figures.reports {
      let disks = metrics.series("apus_disk_free_bytes").sorted { $0.value < $1.value }
      guard let smallest = disks.first else { continue }
      least = min(least ?? .infinity, smallest.value)
      // A defragmentation, or a snapshot from the leader, needs space for a copy of the store.
      let copy = Double(figures.members.first { $0.label == name }?.answer?.sizeInUse ?? 0)
      guard
        let disk = disks.first(where: {
          $0.value < freeDiskBytesMin + ($0["use"] == "wal" ? 0 : copy)
        })
      else { continue }
      outcome.warn(
        "\(name) has only \(NumberText.size(Int64(saturating: disk.value))) free on the disk of its "
          + (disk["use"] == "wal" ? "WAL" : "store"),
        "enlarge the disk or move other files off it, but leave the member's own files alone; a "
          + "defragmentation needs space for a copy of the store, and a full disk stops writes",
        isCritical: disk.value < freeDiskBytesCritical)
    }
    if let least {
      outcome.seen +=
        "\(outcome.seen.isEmpty ? "" : "; ")each disk has at least \(NumberText.size(Int64(saturating: least))) free"
    } else {
      outcome.unseen.append("free disk space: \(figures.whyNoMetrics)")
    }
  }

  static func history(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("history")
    let pages = figures.members.compactMap(\.metrics)
    guard
      let metrics = pages.first(where: { $0["etcd_debugging_mvcc_current_revision"] != nil }),
      let revision = metrics["etcd_debugging_mvcc_current_revision"],
      let compacted = metrics["etcd_debugging_mvcc_compact_revision"]
    else {
      outcome.unseen = ["revisions: \(figures.whyNoMetrics)"]
      return outcome
    }
    let kept = Int(saturating: revision - max(0, compacted))
    // Not all members tell when; 0 is also said by one that has not compacted since it started.
    let last = pages.compactMap { $0["etcd_debugging_mvcc_db_compaction_last"] }.max() ?? 0
    let age = last > 0 ? figures.time - last : nil
    let when =
      compacted <= 0
      ? "never compacted"
      : age.map { "compacted \(NumberText.time(seconds: max(0, $0))) ago" }
        ?? "compacted at an unknown time"
    outcome.seen = "\(NumberText.grouped(kept)) revisions kept, \(when)"
    if kept > historyMax, compacted <= 0 || age ?? 0 > compactionSecondsMax {
      outcome.warn(
        outcome.seen,
        "the history grows until it reaches the quota; set --auto-compaction-retention=1h on all "
          + "members, or run apusctl compaction REVISION")
    }
    return outcome
  }

  static func values(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("values")
    switch figures.keys {
    case .failure(let error): outcome.unseen = [error.reason]
    case .success(let sample):
      outcome.seen =
        "\(sample.isReported ? "counted" : "sampled") \(NumberText.grouped(sample.keys)) keys and "
        + sample.recent
      guard let largest = sample.largest else { return outcome }
      outcome.seen += "; the largest value is \(NumberText.size(Int64(largest.bytes)))"
      if largest.bytes > valueBytesMax {
        outcome.warn(
          "the value of \(largest.key) is \(NumberText.size(Int64(largest.bytes)))",
          "requests are limited to 1.5 MiB by default, and a large one delays other requests; "
            + "store large objects elsewhere and keep only a reference here")
      }
      if let heaviest = sample.heaviest, heaviest.use.largest > rewrittenBytesMax,
        heaviest.use.changes >= rewritesMin
      {
        outcome.warn(
          "\(heaviest.key) holds \(sample.isReported ? "about" : "up to") "
            + "\(NumberText.size(Int64(heaviest.use.largest))) and was "
            + "written \(heaviest.use.changes) times in \(sample.recent)",
          "every write stores the whole value on every member; split the value, and write only "
            + "the part that changes")
      }
    }
    return outcome
  }

  static func writes(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("writes")
    let grown = figures.members.compactMap { $0.growth("etcd_debugging_mvcc_current_revision") }
      .max()
    let rate = grown.flatMap { figures.window > 0 ? $0 / figures.window : nil }
    if let rate {
      outcome.seen = "\(whole(rate.rounded())) per second"
    } else {
      outcome.unseen.append("writes per second: \(figures.whyNoMetrics)")
    }
    switch figures.keys {
    case .failure(let error): outcome.unseen.append("keys: \(error.reason)")
    case .success(let sample):
      guard let busiest = sample.busiest, sample.changes > 0 else { return outcome }
      let share = Double(busiest.use.changes) / Double(sample.changes)
      let text =
        "\(busiest.key) accounts for \(NumberText.fixed(share * 100, decimals: 0)) % of "
        + sample.recent
      outcome.seen += (outcome.seen.isEmpty ? "" : "; ") + text
      // A key that a quiet cluster renews now and then harms nobody.
      if let rate, share > hotShare, share * rate > hotWritesPerSecond {
        outcome.warn(
          "\(text), about \(whole((share * rate).rounded())) per second",
          "transactions on a hot key conflict, and every write notifies all its watchers; spread "
            + "the writes over several keys, or write less often")
      }
    }
    return outcome
  }
}
