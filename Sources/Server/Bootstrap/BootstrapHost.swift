package import ApusAutopilot
import ApusBase
package import ApusDataDirectory
package import ApusIntegrity
package import ApusObservability

/// The disk of a process that runs an ``AutomaticStart``.
package protocol BootstrapHost: Sendable {
  /// - Throws: if the directory has a problem that a rejoin does not solve.
  func examine() throws -> DirectoryState
  /// Changes when a volume is mounted or files are put back. It is cheap, unlike ``examine()``.
  var fingerprint: [String] { get }
  /// Closes the files that ``examine()`` has opened, and describes them.
  func readCopy() -> DataCopy

  var ticket: Ticket? { get }
  func save(_ ticket: Ticket) throws
  var retirement: Retirement? { get }
  func save(_ retirement: Retirement) throws

  /// Whether `--repair-attempts` allows another repair now.
  var hasAttemptsLeft: Bool { get }
  func hasSpace(forStoreOf bytes: Int64) -> Bool
  /// Deletes the files of earlier repairs, as far as this member's history proves them redundant.
  func deleteKeptFiles(heldBy witness: HistoryReport) throws
  /// Empties the directory, and keeps the files.
  func setAside(_ copy: DataCopy, because cause: RejoinCause) throws
}

/// The process of a running member that finds that it does not belong in its cluster. Any thread.
package protocol ProcessHost: Sendable {
  var log: EtcdLogger { get }
  /// Restarts the program, which then asks to join under a new ID. Returns only in manual mode.
  func rejoin(_ cause: RejoinCause)
  func exit(_ reason: String) -> Never
}
