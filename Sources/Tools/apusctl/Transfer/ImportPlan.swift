import ApusBase
import ApusCommandKit
import ApusUsage
import EtcdAPI
import EtcdClient
import FoundationEssentials

/// Compares a file with the cluster, and then writes the keys that differ.
struct ImportPlan {
  /// What happens to a key that has a lease in the file.
  enum Leases: String, CaseIterable { case keep, drop, skip }
  enum Action: String { case create, overwrite, unchanged, skip, conflict }

  private let session: Session
  private let leases: Leases
  /// For a key that exists with another value or lease.
  private let whenDifferent: Action
  /// Each has the `mod_revision` that its key must still have when it is written.
  private let puts: KeySpool
  /// These are written last, because the source may have been above its own quotas.
  private let quotaDefinitions: KeySpool
  private(set) var quotas: QuotaForecast
  private(set) var counts: [Action: Int] = [:]
  private(set) var firstConflict: KeySpool.Entry?
  /// The first that overwrites a value with an empty one.
  private(set) var firstErasure: KeySpool.Entry?
  private(set) var written = 0
  /// The cluster's revision at the end of the comparison.
  private(set) var revision: Int64 = 0

  /// - Parameter listsKeys: prints a line for each key that is not unchanged.
  init(
    _ file: CheckedFile, leases: Leases, whenDifferent: Action, listsKeys: Bool, _ session: Session,
    temporaryDirectory: String
  ) async throws(CommandFailure) {
    (self.session, self.leases, self.whenDifferent) = (session, leases, whenDifferent)
    puts = try KeySpool(in: temporaryDirectory)
    quotaDefinitions = try KeySpool(in: temporaryDirectory)
    quotas = try await QuotaForecast(session.client, prefixes: [file.prefix])
    let progress = ProgressBar(
      "comparing", total: file.entries.count, besideOutputOf: listsKeys ? session.console : nil)
    defer { progress.clear() }
    var offset = 0
    while let entries = try file.entries.batch(at: &offset) {
      var wanted: [KeySpool.Entry] = []
      var text = TextBuffer()
      for (entry, present) in zip(entries, try await read(entries[...])) {
        let action = try add(entry, present: present)
        counts[action, default: 0] += 1
        if action != .skip, action != .unchanged { wanted.append(entry) }
        if listsKeys, action != .unchanged {
          text.line(action.rawValue.padded(to: 10) + GoText.quote(entry.pair.key))
        }
      }
      if leases == .keep { try await checkLeases(of: wanted) }
      session.console.write(text.bytes)
      progress.advance(entries.count)
    }
  }

  // MARK: - Comparing

  private mutating func add(_ entry: KeySpool.Entry, present: Mvccpb_KeyValue?)
    throws(CommandFailure) -> Action
  {
    if leases == .skip, entry.pair.lease != 0 { return .skip }
    var entry = entry
    if leases == .drop { entry.pair.lease = 0 }
    guard let change = KeyChange(past: entry.pair, present: present) else { return .unchanged }
    let action = present == nil ? .create : whenDifferent
    if action == .conflict { firstConflict = firstConflict ?? entry }
    guard action == .create || action == .overwrite else { return action }
    if change.value.isEmpty, present?.value.isEmpty == false {
      firstErasure = firstErasure ?? entry
    }
    guard change.key.count + change.value.count < session.client.configuration.sendMessageBytesMax
    else { throw Self.failure(entry, .tooLarge) }
    let record = QuotaForecast.Record(
      key: change.key, value: change.value, lease: change.lease,
      revision: revision + Int64(puts.count / UndoWriter.keysMax + 1))
    quotas.write(change.key, record, replacing: change.replaced)
    entry.pair.modRevision = change.seenRevision
    try (change.key.starts(with: QuotaLimits.keyPrefix) ? quotaDefinitions : puts).append(entry)
    return action
  }

  private func checkLeases(of entries: [KeySpool.Entry]) async throws(CommandFailure) {
    let expired = try await session.client.expired(
      among: Set(entries.map(\.pair.lease)).subtracting([0]))
    if let entry = entries.first(where: { expired.contains($0.pair.lease) }) {
      throw Self.failure(entry, .leaseExpired)
    }
  }

  /// Reads single keys, because a range could cover many others, or some that the user may not read.
  private mutating func read(_ entries: ArraySlice<KeySpool.Entry>) async throws(CommandFailure)
    -> [Mvccpb_KeyValue?]
  {
    var request = Etcdserverpb_TxnRequest()
    request.success = entries.map { KeyChange(put: $0.pair).read }
    do throws(EtcdClientError) {
      let response = try await session.client.txn(request, CallOptions(isPersistent: true))
      revision = response.header.revision
      return response.responses.map(\.responseRange.kvs.first)
    } catch {
      // With a full store, etcd 3.5.1 refuses even a transaction that only reads.
      if error.matches(.noSpace) {
        throw CommandFailure(
          CommandFailure.Code.error,
          "\(error.message). Free space and disarm the NOSPACE alarm (see docs/operate/space.md)")
      }
      guard
        error.exceedsRequestLimit || [.resourceExhausted, .permissionDenied].contains(error.code)
      else { throw CommandFailure(error) }
      if entries.count == 1, let entry = entries.first {
        throw CommandFailure(CommandFailure.Code.error, "\(entry.place) cannot be read: \(error)")
      }
    }
    let first = try await read(entries.prefix(entries.count / 2))
    return first + (try await read(entries.dropFirst(entries.count / 2)))
  }

  // MARK: - Writing

  /// Stops after the first batch with a key that cannot be written.
  mutating func write() async throws(CommandFailure) {
    let total = puts.count + quotaDefinitions.count
    if total == 0 { return }
    // This comes first, because an import that is killed cannot print it afterwards.
    session.console.printError("The revision before this import is \(revision).")
    let writer = UndoWriter(session.client, UndoPlan.Schedule(), under: quotas)
    let progress = ProgressBar("writing", total: total)
    defer { progress.clear() }
    for spool in [puts, quotaDefinitions] {
      var offset = 0
      while let entries = try spool.batch(at: &offset) {
        let states = try await reporting { () async throws(EtcdClientError) in
          try await writer.write(puts: entries.map { KeyChange(put: $0.pair) }, progress)
        }
        written += states.count { $0 == .written }
        if let index = states.firstIndex(where: { $0 != .written }) {
          throw Self.failure(entries[index], states[index])
        }
      }
    }
  }

  private static func failure(_ entry: KeySpool.Entry, _ state: KeyChange.State) -> CommandFailure {
    let problem =
      switch state {
      case .leaseExpired:
        "has the lease \(Shown.lease(entry.pair.lease)), which does not exist in this cluster. Add "
          + "--leases=skip to leave out all keys with a lease, or --leases=drop to make them permanent"
      case .tooLarge:
        "is too large for a request. Raise --max-request-bytes on the members and for this command"
      case .permissionDenied: "cannot be written: permission denied"
      case .changedMeanwhile: "was changed by another client during the import"
      case .planned, .written: preconditionFailure("\(state) is no failure")
      }
    return CommandFailure(CommandFailure.Code.error, "\(entry.place) \(problem)")
  }
}
