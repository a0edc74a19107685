import ApusActors
import Synchronization

/// The order of a member's membership changes, which all of its client servers share.
///
/// A change itself stays with its server, because only that thread knows whether the caller waits.
final class MembershipQueue: Sendable {
  private let places = Mutex<[(id: UInt64, server: Inbox<ServerInput>)]>([])

  /// Whether the change is at the front. It joins the queue if it is not in it yet.
  func isNext(_ id: UInt64, of server: Inbox<ServerInput>) -> Bool {
    places.withLock { places in
      if !places.contains(where: { $0.id == id }) { places.append((id, server)) }
      return places[0].id == id
    }
  }

  func leave(_ id: UInt64) {
    let successor: Inbox<ServerInput>? = places.withLock { places in
      guard let position = places.firstIndex(where: { $0.id == id }) else { return nil }
      places.remove(at: position)
      return position == 0 ? places.first?.server : nil
    }
    successor?.send(.wake)
  }
}
