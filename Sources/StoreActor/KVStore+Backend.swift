import ApusActors
import ApusBase
import EtcdAPI
import RaftActor
import SwiftProtobuf

extension KVStore {
  /// Seals the buffer for the BACKEND thread unless it is behind already.
  func sealIfIdle() {
    let buffers = machine.kv.store.buffers
    // Entries without effect move the index only: that is worth a commit now and then.
    let isDue =
      !buffers.isActiveEmpty || (machine.applied > sealedIndex && ticks > lastSealTick + 50)
    if isDue, committing.count < Self.commitsInFlight { seal() }
  }

  func seal() {
    // What is buffered beside an arriving snapshot is part of it, and older.
    guard installing == nil else { return }
    let sealed = machine.kv.store.buffers.seal(
      consistentIndex: machine.applied, term: machine.appliedTerm)
    sealedIndex = machine.applied
    lastSealTick = ticks
    committing.append(sealed)
    backendInbox.send(.commit(sealed))
  }

  func handle(_ report: BackendReport) {
    switch report {
    case .committed(let id, let index, let took):
      committing.removeAll { $0.id <= id }
      guard installing == nil else { return }
      reading { () throws(BackendError) in
        try machine.kv.store.buffers.didCommit(through: id)
      }
      bufferCommitted(id)
      host.measured(.commit(took: took))
      host.stored(index)
    case .failed(let error): commitFailed(error)
    case .defragmented(let id, let error):
      // The newest file may be a snapshot's by now, which the index does not describe.
      if installing == nil {
        reading { () throws(BackendError) in try machine.kv.store.buffers.renew() }
      }
      backendInbox.send(.reclaim)
      if id == Self.ownDefragment {
        gaveBackSpace(error)
      } else {
        replies.append(reply(id, error) { [] })
      }
    case .defragmentationBegan: host.measured(.defragmentationBegan)
    case .defragmentationEnded(let took, let error):
      host.measured(.defragmentationEnded(took: took, error))
    case .hashed(let id, let result, let took):
      host.measured(.hashed(took: took))
      switch result {
      case .success(let hash):
        let message = Etcdserverpb_HashResponse.with {
          $0.header = machine.header()
          $0.hash = hash
        }
        replies.append(reply(id, nil) { try message.serializedBytes() })
      case .failure(let error): replies.append(reply(id, error) { [] })
      }
    case .pinned(let id, let result): pinned(id, result)
    case .installed(let result): installed(result)
    }
  }

  private func reply(
    _ id: UInt64, _ error: BackendError?, _ message: () throws -> Bytes
  ) -> StoreReply {
    if let error { return StoreReply(id: id, outcome: .failure(EtcdError(.unknown, "\(error)"))) }
    do {
      return StoreReply(id: id, outcome: .message(try message()))
    } catch {
      return StoreReply(id: id, outcome: .failure(EtcdError(.internal, "\(error)")))
    }
  }

  /// A full disk is no reason to end: reads go on, the log refuses what it cannot hold. Nor is a
  /// shortage that passes. Anything else leaves unknown what the file holds.
  private func commitFailed(_ error: BackendError) {
    switch error {
    case .diskFull where role.role != .leader: waitForSpace(error)
    case .diskFull, .mapFull:
      host.diskFull(
        machine.alarms.alarms.hasNoSpace(of: machine.settings.member), "\(error)")
      retryCommitsAtTick = ticks + 10
    case _ where error.mayPass: retryCommitsAtTick = ticks + 10
    default: stop(after: error)
    }
  }

  /// One member's disk does not stop the writes of all: a follower keeps in memory what it cannot store,
  /// up to a bound. A leader with a full disk speaks for the cluster and raises the alarm.
  private func waitForSpace(_ error: BackendError) {
    let bytes = machine.kv.store.buffers.pendingBytes
    guard bytes < Self.waitingBytesMax else {
      host.failed(
        "\(error), and \(bytes >> 20) MB of changes wait for room there. The member ends; the others go "
          + "on. Free space and start it again")
    }
    if ticks >= spaceWarningDue {
      host.measured(.diskFull(waiting: bytes))
      spaceWarningDue = ticks + 100
    }
    retryCommitsAtTick = ticks + 10
  }

  func raiseNoSpace() {
    host.raiseNoSpace(machine.alarms.alarms.hasNoSpace(of: machine.settings.member))
  }

  /// Offers buffers again that found the disk full.
  func retryCommits() {
    guard let due = retryCommitsAtTick, ticks >= due else { return }
    retryCommitsAtTick = nil
    for sealed in committing { backendInbox.send(.commit(sealed)) }
  }

  func reading(_ body: () throws(BackendError) -> Void) {
    do throws(BackendError) { try body() } catch { stop(after: error) }
  }

  // MARK: - Snapshots out

  func makeSnapshot(for member: MemberID) {
    nextExport += 1
    let snapshot = Snapshot(
      metadata: SnapshotMetadata(
        index: machine.applied, term: machine.appliedTerm,
        confState: machine.membership.confState),
      data: machine.membership.v2StoreJSON())
    snapshotRequests[nextExport] = (member, snapshot)
    seal()
    var overrides = SnapshotOverrides()
    overrides.setConfState(machine.membership.confState)
    if let version = machine.membership.clusterVersion, isSchemaVersion(version) {
      overrides.set(.meta, BackendKey.storageVersion, Bytes(version.utf8))
    }
    backendInbox.send(.pin(id: nextExport, overrides: overrides, waiting: committing))
  }

  /// No call has this ID, and `nextExport` begins above it.
  public static let backupExport: UInt64 = 0

  func exportSnapshot(id: UInt64, isPortable: Bool) {
    if machine.applied > sealedIndex || !machine.kv.store.buffers.isActiveEmpty { seal() }
    var overrides = SnapshotOverrides()
    overrides.setConfState(machine.membership.confState)
    if isPortable { overrides.setPortableVersion() }
    backendInbox.send(.pin(id: id, overrides: overrides, waiting: committing))
  }

  /// The schema's version is stored from 3.6 on.
  private func isSchemaVersion(_ version: String) -> Bool {
    let parts = version.split(separator: ".").compactMap { Int($0) }
    return parts.count >= 2 && (parts[0], parts[1]) >= (3, 6)
  }

  private func pinned(_ id: UInt64, _ result: Result<SnapshotSource, BackendError>) {
    guard let (member, snapshot) = snapshotRequests.removeValue(forKey: id) else {
      return host.exported(id, result)
    }
    // A snapshot that was installed meanwhile is not what was announced.
    guard case .success(let source) = result, source.index == snapshot.metadata.index else {
      return host.snapshotMade(member, nil)
    }
    host.snapshotMade(member, (snapshot, MemberSnapshot(source)))
  }

  // MARK: - Snapshots in

  func install(_ snapshot: Snapshot, path: String) {
    guard installing == nil else {
      if let older = installNext { ReceivedStore.remove(older.path) }
      installNext = (snapshot, path)
      return
    }
    completePinnedReads()
    installing = (snapshot, path)
    backendInbox.send(.install(path: path))
  }

  private func installed(_ result: Result<SnapshotContents, BackendError>) {
    guard let (snapshot, path) = installing else {
      preconditionFailure("a snapshot was installed that nobody sent")
    }
    do {
      let contents = try result.get()
      guard contents.consistentIndex == snapshot.metadata.index else {
        host.failed(
          "the received store ends at entry \(contents.consistentIndex), its message says "
            + "\(snapshot.metadata.index)")
      }
      committing = []
      let oldestRelease = machine.membership.oldestRelease
      machine = try StoreLoader.load(
        backend: backend, settings: machine.settings, lessor: machine.lessor,
        legacyMembership: snapshot.data, term: snapshot.metadata.term,
        failed: machine.kv.store.failed)
      forgetDamagedValues()
      machine.assume(oldestRelease: oldestRelease)
    } catch {
      host.failed("the received store cannot be used: \(error)")
    }
    installing = nil
    shareAllLeases()
    ReceivedStore.remove(path)
    backendInbox.send(.reclaim)
    sealedIndex = machine.applied
    for write in machine.membership.tableWrites {
      if let value = write.value { machine.kv.store.buffers.put(write.bucket, write.key, value) }
    }
    // The file's own tables may be older than what the message told: they are not left like that.
    seal()
    replies += uncommittedReplies.map(\.reply)
    uncommittedReplies = []
    resetCompaction()
    hub.storeRestored(
      currentRevision: machine.kv.currentRevision, compactRevision: machine.kv.compactRevision)
    host.membershipChanged(machine.membership)
    host.snapshotInstalled(machine.applied)
    host.stored(machine.applied)
    if let next = installNext {
      installNext = nil
      install(next.snapshot, path: next.path)
    }
  }
}
