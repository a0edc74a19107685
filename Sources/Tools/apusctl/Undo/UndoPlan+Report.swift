import ApusBase
import ApusCommandKit
import FoundationEssentials

extension UndoPlan {
  /// Prints one line for each key, and what the undo cannot restore.
  func preview(on console: Console) {
    for change in changes { console.print(change.line) }
    if indices(in: .planned).isEmpty {
      let subject = changes.isEmpty ? "The keys are" : "All other keys are"
      console.print("\(subject) as they were at revision \(revision). There is nothing to write.")
    } else {
      console.print("To return to revision \(revision): \(counts(in: .planned)).")
    }
    if changes.contains(where: { $0.state == .planned && $0.action != .delete }) {
      console.print(
        "Values are written as new revisions: create_revision, mod_revision and version cannot be "
          + "restored.")
    }
    if changes.contains(where: { $0.state == .leaseExpired }) {
      console.print("--drop-expired-leases restores the keys of expired leases without a lease.")
    }
  }

  /// Prints the outcome of writing the changes at these indices.
  func summarise(_ attempted: [Int], on console: Console) {
    for index in attempted where ![.planned, .written].contains(changes[index].state) {
      console.print(changes[index].line, .boldRed)
    }
    let written = indices(in: .written).count
    console.print("Wrote \(written) of \(attempted.count) planned changes.")
    if written > 0 { console.print("The revision before this undo was \(startRevision).") }
  }

  var json: String {
    let json: JSONValue = [
      "to_revision": .int(revision), "start_revision": .int(startRevision),
      "changes": .array(changes.map(\.json)),
    ]
    return json.goText
  }

  private func counts(in state: KeyChange.State) -> String {
    KeyChange.Action.allCases.map { action in
      "\(changes.count { $0.state == state && $0.action == action }) to \(action)"
    }.joined(separator: ", ")
  }
}

extension KeyChange {
  fileprivate var line: String {
    let name = GoText.quote(key)
    return switch state {
    case .planned, .written: action.rawValue.padded(to: 9) + name
    case .leaseExpired: "skip     \(name): its lease \(Shown.lease(lease)) has expired"
    case .changedMeanwhile: "skip     \(name): it has changed since this command began"
    case .tooLarge: "skip     \(name): it exceeds the size limit of a request"
    case .permissionDenied:
      "skip     \(name): permission denied"
        + (lease == 0 ? "" : " for it or for another key of its lease \(Shown.lease(lease))")
    }
  }

  fileprivate var json: JSONValue {
    [
      "key": .base64(key).unlessEmpty,
      "action": .string(action.rawValue),
      "lease": .int(lease).unlessEmpty,
      "state": .string(state.rawValue),
    ]
  }
}
