/// A snapshot that is to be stored, unless it has expired on the way.
///
/// A leader that wakes from a long pause takes a snapshot of its old state, with the present time.
/// If that landed in front of the snapshots that retention has kept, the ``LossAudit`` would find the
/// oldest snapshot too young, and report the deleted files as lost.
///
/// An expired snapshot can still be stored if the upload is slow, if the target cannot be listed,
/// or if the member's clock or settings differ from the others'. And a member that was paused
/// during a write begins no other for as long as that pause lasted.
public struct SnapshotWrite: Sendable {
  public let name: SnapshotName
  let retention: Retention?
  let settings: SettingsFile

  /// Calls `store` and returns true, unless retention would delete the snapshot at once.
  public func run(on target: any BackupTarget, now: ArchiveTime, store: () throws -> Void) rethrows
    -> Bool
  {
    // If the target cannot tell, the snapshot may be needed.
    if (try? retention?.wouldDelete(name, from: target, under: settings, now: now)) == true {
      return false
    }
    try store()
    return true
  }
}
