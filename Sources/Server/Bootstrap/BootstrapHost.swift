package import ApusAutopilot
package import ApusBase
package import ApusDataDirectory
package import ApusIntegrity

/// The disk of a process that runs a ``StartPlanner``.
package protocol BootstrapHost: Sendable {
  /// - Throws: if the directory has a problem that a rejoin does not solve.
  func examine() throws -> DirectoryState
  /// Changes when a volume is mounted, files are put back, or the WAL can be read again.
  var fingerprint: [String] { get throws }
  /// Closes the files that ``examine()`` has opened, and describes them.
  func readCopy() throws -> DataCopy
  /// Whether a ``Contradiction`` is stored.
  var isContradicted: Bool { get throws }

  var ticket: Ticket? { get throws }
  func save(_ ticket: Ticket) throws
  var retirement: Retirement? { get throws }
  func save(_ retirement: Retirement) throws

  /// Whether `--repair-attempts` allows another repair now.
  var hasAttemptsLeft: Bool { get }
  func hasSpace(forStoreOf bytes: Int64) -> Bool
  /// Deletes the files of earlier repairs, as far as this member's history proves them redundant.
  func deleteKeptFiles(heldBy witness: HistoryReport) throws
  /// Empties the directory, and keeps the files.
  func setAside(_ copy: DataCopy, because cause: RejoinCause) throws
}

/// Shows peers and operators that a process waits for its admission.
package protocol ApplicantDisplay: Sendable {
  func open(for start: StartPlanner, because cause: RejoinCause?) throws
  /// - Parameter silent: the peer URLs that did not respond.
  func show(_ obstacle: Obstacle?, silent: [String])
}

/// The running member around a ``PeerGuard``. Only the simulator throws instead of ending.
package protocol PeerGuardHost: IntegrityHost {
  func save(_ contradiction: Contradiction)
  /// Saves a copy of the store with the entries up to `index`, if there is space for it.
  func keepStore(through index: LogIndex, before snapshot: LogIndex) async throws
  /// With `--membership=auto` the program restarts, and asks to join under a new ID.
  func rejoinOrExit(_ cause: RejoinCause) throws -> Never
  func exit(_ reason: String) throws -> Never
}
