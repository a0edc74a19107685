package import ApusIntegrity

/// Why the program replaces its process by a new one. Nothing else passes between the two, and the
/// reason is not stored, so a start after a crash must be able to do without it.
package enum RestartReason: Codable, Sendable {
  /// The files have changed or were repaired, so the start examines them again.
  case resume
  /// Like ``resume``, but `--force-new-cluster` has had no data to act on yet.
  case repeatForcedStart
  /// With `--membership=auto`, the member asks to join under a new ID.
  case rejoin(RejoinCause)
  case standby(Damage)

  var rejoinCause: RejoinCause? { if case .rejoin(let cause) = self { cause } else { nil } }
}
