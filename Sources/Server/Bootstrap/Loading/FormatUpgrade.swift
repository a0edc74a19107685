import ApusBase
import ApusObservability
import ApusStorage
import StoreActor

extension Backend {
  /// Adds checksums to a store of format 1 or 2, at the member's start.
  ///
  /// That needs disk space for a second LMDB file. Without it the member runs in the old format.
  func upgradeFormat(log: EtcdLogger) throws(BackendError) {
    guard format != .current else { return }
    let start = Instant.now
    log.info("upgrading the store to format 3", ("path", directory))
    do throws(BackendError) { try upgradeFormat() } catch {
      guard case .diskFull = error, format != .current else { throw error }
      return log.warn(
        "the store stays without checksums until the next start or defragmentation",
        ("error", "\(error)"))
    }
    log.info(
      "upgraded the store to format 3; earlier releases cannot open it",
      ("took", Instant.now - start))
  }
}
