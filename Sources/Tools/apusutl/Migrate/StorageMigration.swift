// A store of etcd for another release of etcd.

import ApusBase
import ApusCommandKit
import ApusCompatibility
import ApusConfiguration
import ApusSnapshotCommands
import ApusStorage
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// Gives the store of a stopped member of etcd the version of another release.
///
/// Only that version differs between the stores (`schemaChanges` in etcd's server/storage/schema/schema.go, v3.7.1).
/// The file is written anew beside its place, and replaced in one step: a crash leaves the old one.
struct StorageMigration {
  let directory: MemberDirectory
  let file: String
  let target: Release
  /// Writes the version whatever speaks against it.
  let isForced: Bool
  let log: ConsoleLog

  func run() throws(CommandFailure) {
    let current = try currentVersion()
    guard current != target else {
      return log.info("storage version up-to-date", ("storage-version", target.minorText))
    }
    do throws(CommandFailure) {
      let steps = try steps(from: current)
      if target < current { try checkLog() }
      try rewrite()
      for step in steps {
        log.info("updated storage version", ("new-storage-version", step.description))
      }
    } catch {
      guard isForced else { throw error }
      log.info("normal migrate failed, trying with force", ("error", error.message ?? ""))
      try rewrite()
      if !target.behaviour.hasVersionedStore {
        log.info("forcefully cleared storage version")
      } else {
        log.info("forcefully set storage version", ("storage-version", target.minorText))
      }
    }
  }

  /// The versions that the store passes through, or why there is no way.
  private func steps(from current: Release) throws(CommandFailure) -> [Release] {
    func failure(_ reason: String) -> CommandFailure {
      CommandFailure(CommandFailure.Code.error, "cannot create migration plan: \(reason)")
    }
    guard current.major == target.major else {
      throw failure("changing major storage version is not supported")
    }
    guard max(current, target) <= .ownVersion else {
      // etcd names the first unknown version on the way.
      let unknown = max(current, Release(current.major, Release.own.minor + 1))
      throw failure("version \"\(unknown)\" is not supported")
    }
    return stride(from: current.minor, through: target.minor, by: current < target ? 1 : -1)
      .dropFirst().map { Release(current.major, $0) }
  }

  private func currentVersion() throws(CommandFailure) -> Release {
    let contents: SnapshotContents
    let bar = ProgressBar("reading \(file)", total: SnapshotFile.bytesToRead(of: file))
    defer { bar.clear() }
    do throws(BackendError) {
      contents = try SnapshotFile.inspect(file, checksHash: false, progress: bar.advance)
    } catch {
      throw CommandFailure(error)
    }
    let stored = contents.storageVersion.flatMap { Release(String(decoding: $0, as: UTF8.self)) }
    if let stored { return stored.withoutPatch }
    guard contents.term ?? 0 > 0 else {
      throw CommandFailure(
        CommandFailure.Code.error, "missing term information",
        notice:
          "\(file) was written by etcd 3.4 or older. Let etcd 3.5 run on it until its next snapshot"
      )
    }
    return .oldestWayBack
  }

  /// An older release would not start on a log with entries that it does not know. From 3.5 to 3.7 only one
  /// has come new, which etcd's own tests write (`downgrade_version_test` in raft_internal.proto, v3.7.1).
  private func checkLog() throws(CommandFailure) {
    do throws(WALError) {
      let newer = try WALReader(directory: directory.wal).recover().entries.contains { entry in
        guard entry.kind == .normal,
          let request = try? Etcdserverpb_InternalRaftRequest(serializedBytes: entry.data)
        else { return false }
        return request.hasDowngradeVersionTest
      }
      guard newer, !target.behaviour.hasVersionedStore else { return }
    } catch {
      throw CommandFailure(CommandFailure.Code.error, "failed to read wal: \(error.description)")
    }
    throw CommandFailure(
      CommandFailure.Code.error,
      "cannot downgrade storage, WAL contains newer entries, as the target version (\(target)) is "
        + "lower than the version (3.6.0) detected from WAL logs")
  }

  private func rewrite() throws(CommandFailure) {
    var overrides = SnapshotOverrides()
    if !target.behaviour.hasVersionedStore {
      overrides.remove(.meta, BackendKey.storageVersion)
    } else {
      overrides.set(.meta, BackendKey.storageVersion, Bytes(target.description.utf8))
    }
    try rewriteEtcdStore(file, overrides: overrides, title: "migrating")
  }
}
