/// How long background work leaves the disk to others after each slice.
///
/// Such work cannot yield to waiting requests as the store's jobs do, because those wait in the
/// kernel, where it cannot see them. A slice takes longer on a busy disk, and so does the rest.
public struct DiskThrottle: Sendable {
  let restPerWork: Int
  let restMin: Duration
  /// A slice during which the process was suspended must not cause a long rest.
  let restMax: Duration

  public func rest(after work: Duration) -> Duration { min(restMin + work * restPerWork, restMax) }
}
