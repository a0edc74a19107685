import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

/// Writes a plan in transactions that apply only if none of their keys has changed since it was read.
///
/// A transaction that fails is split in halves, until the keys that cause the failure are alone. The
/// same splitting adapts to a cluster with lower limits than the defaults.
///
/// Deletions come last, so that a run that stops has removed nothing. Only if a quota refuses a
/// transaction is it sent again with deletions under that quota.
final class UndoWriter {
  /// etcd's default for `--max-txn-ops`.
  static let keysMax = 128
  /// Below etcd's default for `--max-request-bytes`.
  private static let bytesMax = 1 << 20

  private static let firstPatience = Duration.seconds(60)

  private let client: EtcdClient
  private let schedule: UndoPlan.Schedule
  private let quotas: QuotaForecast
  /// Those that are still to be written.
  private var deletions: ArraySlice<Int>
  /// The prefix whose keys come first in ``deletions``, the largest in front.
  private var sortedFor: Bytes?
  /// The forecast has counted on the space that each deletion frees.
  private var hasSkippedDeletion = false
  private let batchBytes: Int
  /// How long a transaction may wait for a write rate; nil unless one is known to apply.
  private var patience: Duration?

  init(_ client: EtcdClient, _ schedule: UndoPlan.Schedule, under quotas: QuotaForecast) {
    (self.client, self.schedule, self.quotas) = (client, schedule, quotas)
    deletions = schedule.deletions[...]
    batchBytes = min(Self.bytesMax, quotas.lowestRate.map { 5 * $0 } ?? .max)
    patience = quotas.lowestRate == nil ? nil : Self.firstPatience
  }

  /// Records the outcome for each key in the plan, also if it throws.
  func write(_ plan: inout UndoPlan) async throws(EtcdClientError) {
    let progress = ProgressBar("writing", total: plan.indices(in: .planned).count)
    defer { progress.clear() }
    try await writeBatches(schedule.puts[...], of: &plan, progress)
    progress.advance(schedule.deletions.count - deletions.count)
    let rest = exchange(&deletions, with: []) + schedule.tightenedQuotas
    try await writeBatches(rest[...], of: &plan, progress)
  }

  /// Writes a part of a plan that is too large for memory. Returns the outcome for each key.
  func write(puts: [KeyChange], _ progress: ProgressBar) async throws(EtcdClientError) -> [KeyChange
    .State]
  {
    var part = UndoPlan(revision: 0, startRevision: 0, dropsExpiredLeases: false, changes: puts)
    try await writeBatches(ArraySlice(puts.indices), of: &part, progress)
    return part.changes.map(\.state)
  }

  private func writeBatches(
    _ order: ArraySlice<Int>, of plan: inout UndoPlan, _ progress: ProgressBar
  ) async throws(EtcdClientError) {
    var rest = order
    while !rest.isEmpty {
      var byteCount = 0
      let fitting = rest.prefix(Self.keysMax).prefix { index in
        byteCount += 2 * plan.changes[index].key.count + plan.changes[index].value.count
        return byteCount <= batchBytes
      }
      let count = max(fitting.count, 1)
      try await write(rest.prefix(count), of: &plan)
      rest = rest.dropFirst(count)
      progress.advance(count)
    }
  }

  private func write(
    _ batch: ArraySlice<Int>, of plan: inout UndoPlan
  ) async throws(EtcdClientError) {
    let state: KeyChange.State
    switch try await attempt(batch, of: plan) {
    case .ended(let result): state = result
    case .overQuota(let refusal):
      if try await makeRoomAndWrite(batch, after: refusal, of: &plan) { return }
      guard batch.count > 1 else { throw refusal }
      state = .tooLarge
    }
    if state != .written, batch.count > 1 {
      try await write(batch.prefix(batch.count / 2), of: &plan)
      try await write(batch.dropFirst(batch.count / 2), of: &plan)
    } else if state == .leaseExpired, let index = batch.first, plan.changes[index].lease != 0 {
      plan.noteExpiredLease(at: index)
      if plan.changes[index].state == .planned { try await write(batch, of: &plan) }
    } else {
      for index in batch { plan.changes[index].state = state }
    }
  }

  // MARK: - Making room

  /// Uses deletions under the quota that has refused the batch. Returns false if they do not help.
  private func makeRoomAndWrite(
    _ batch: ArraySlice<Int>, after refusal: EtcdClientError, of plan: inout UndoPlan
  ) async throws(EtcdClientError) -> Bool {
    guard let quota = quotas.quota(behind: refusal) else { return false }
    var room = nextDeletions(Self.keysMax - batch.count, under: quota.prefix, of: plan)
    guard !room.isEmpty else { return false }
    var outcome = try await attempt(room + batch, of: plan)
    while case .ended(.tooLarge) = outcome, room.count > 1 {
      room = room.prefix(room.count / 2)
      outcome = try await attempt(room + batch, of: plan)
    }
    switch outcome {
    case .ended(.written):
      deletions.removeFirst(room.count)
      for index in room + batch { plan.changes[index].state = .written }
      return true
    case .overQuota(let second):
      // Quotas can be nested, and deletions under the inner one help with both.
      guard let next = quotas.quota(behind: second) else { return false }
      if next.prefix.count > quota.prefix.count {
        return try await makeRoomAndWrite(batch, after: second, of: &plan)
      }
      if next.isShared { return false }
      fallthrough
    case .ended(.tooLarge):
      // One transaction cannot free enough. Deleting ahead is safe only if the result is known to fit.
      guard batch.count == 1, !quota.isShared, !hasSkippedDeletion else { return false }
    case .ended:
      // One of these keys cannot be written, and must not hold up the others.
      guard batch.count == 1 else { return false }
    }
    deletions.removeFirst(room.count)
    try await write(room, of: &plan)
    if room.contains(where: { plan.changes[$0].state != .written }) { hasSkippedDeletion = true }
    try await write(batch, of: &plan)
    return true
  }

  /// Moves up to `count` deletions with the prefix to the front of ``deletions``, and returns them.
  private func nextDeletions(_ count: Int, under prefix: Bytes, of plan: UndoPlan) -> ArraySlice<
    Int
  > {
    func freed(by index: Int) -> Int {
      plan.changes[index].key.starts(with: prefix) ? plan.changes[index].replaced?.bytes ?? 0 : 0
    }
    if exchange(&sortedFor, with: prefix) != prefix {
      deletions.sort { freed(by: $0) > freed(by: $1) }
    }
    return deletions.prefix(count).prefix { freed(by: $0) > 0 }
  }

  // MARK: - One transaction

  private enum Outcome {
    case ended(KeyChange.State)
    case overQuota(EtcdClientError)
  }

  private func attempt(
    _ batch: ArraySlice<Int>, of plan: UndoPlan
  ) async throws(EtcdClientError) -> Outcome {
    do { return .ended(try await apply(batch.map { plan.changes[$0] })) } catch {
      guard error.exceedsQuota else { throw error }
      return .overQuota(error)
    }
  }

  private func apply(_ changes: [KeyChange]) async throws(EtcdClientError) -> KeyChange.State {
    var request = Etcdserverpb_TxnRequest()
    request.compare = changes.map(\.comparison)
    request.success = changes.map(\.write)
    if changes.count == 1 { request.failure = changes.map(\.read) }
    do {
      let response = try await send(request)
      if response.succeeded { return .written }
      // The change may be this request's own, if the response to its first delivery was lost.
      guard let present = response.responses.first?.responseRange else { return .changedMeanwhile }
      return changes[0].isFulfilled(by: present.kvs.first) ? .written : .changedMeanwhile
    } catch {
      if error.reason == .leaseNotFound { return .leaseExpired }
      // A put with a lease needs permission to write every key of that lease.
      if error.code == .permissionDenied { return .permissionDenied }
      guard error.exceedsRequestLimit else { throw error }
      return .tooLarge
    }
  }

  /// The comparisons make a second delivery harmless, so the request survives a leader change. But
  /// each delivery starts at the end of a write rate's queue, so under a rate it is sent only once.
  private func send(_ request: Etcdserverpb_TxnRequest) async throws(EtcdClientError)
    -> Etcdserverpb_TxnResponse
  {
    while true {
      if patience == nil {
        do { return try await client.txn(request, CallOptions(isPersistent: true)) } catch {
          // One more attempt shows whether the cause is a rate that this user may not read.
          guard error.code == .deadlineExceeded, error.connectionError == nil else { throw error }
        }
      }
      let options = CallOptions(timeout: patience.map { .after($0) } ?? .standard)
      do { return try await client.txn(request, options) } catch {
        if error.ranOutOfRate {
          patience = patience.map { $0 * 2 } ?? Self.firstPatience
        } else if patience != nil, error.matches(.tooManyRequests) {
          try? await Task.sleep(for: .seconds(1))
        } else if patience != nil, [.unavailable, .deadlineExceeded].contains(error.code) {
          patience = nil
        } else {
          throw error
        }
      }
    }
  }
}

extension EtcdClientError {
  /// gRPC refuses a message above its own limit before etcd sees it.
  var exceedsRequestLimit: Bool {
    reason == .requestTooLarge || matches(.tooManyOperations)
      || code == .resourceExhausted && message.contains("larger than max")
  }
}

extension KeyChange {
  /// A key that does not exist has `mod_revision` 0.
  fileprivate var comparison: Etcdserverpb_Compare {
    var comparison = Etcdserverpb_Compare()
    comparison.key = key
    comparison.target = .mod
    comparison.result = .equal
    comparison.modRevision = seenRevision
    return comparison
  }

  fileprivate var write: Etcdserverpb_RequestOp {
    var operation = Etcdserverpb_RequestOp()
    if action == .delete {
      operation.requestDeleteRange.key = key
    } else {
      operation.requestPut.key = key
      operation.requestPut.value = value
      operation.requestPut.lease = lease
    }
    return operation
  }

  var read: Etcdserverpb_RequestOp {
    var operation = Etcdserverpb_RequestOp()
    operation.requestRange.key = key
    return operation
  }
}
