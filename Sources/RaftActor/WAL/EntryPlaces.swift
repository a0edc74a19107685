public import ApusBase
import Synchronization

/// Where the log has written the data of long entries, so that the store need not write their values again.
///
/// The WAL adds places once they are durable. The store keeps a segment by making a hard link to
/// it. That is safe because the WAL only ever appends to a segment or unlinks it.
public final class EntryPlaces: Sendable {
  public struct Place: Equatable, Sendable {
    public let index: LogIndex
    public let term: Term
    /// The path of its file.
    public let segment: String
    public let offset: Int
  }

  /// Below this, to refer to a value costs much of what it saves.
  public static let longBytes = 512

  private struct State {
    /// By ascending index.
    var places: [Place] = []
    var acceptsPlaces = true
  }

  private let state = Mutex(State())

  public init() {}

  /// Ascending. Entries that a later leader has replaced may be among them: the term tells.
  public func places(through index: LogIndex) -> [Place] {
    state.withLock { Array($0.places.prefix { $0.index <= index }) }
  }

  public func forget(through index: LogIndex) {
    state.withLock { $0.places.removeFirst($0.places.prefix { $0.index <= index }.count) }
  }

  /// Offers no more places in the segments that exist now. They may hold values that the store has
  /// erased, which a hard link would bring back into its directory.
  public func excludeExistingSegments() {
    state.withLock { $0 = State(acceptsPlaces: false) }
  }

  func segmentBegan() { state.withLock { $0.acceptsPlaces = true } }

  /// - Parameter written: in the order of the log.
  /// - Returns: false if their segment is excluded.
  func add(_ written: [Place]) -> Bool {
    state.withLock { state in
      guard state.acceptsPlaces else { return false }
      for place in written {
        while let last = state.places.last, last.index >= place.index { state.places.removeLast() }
        state.places.append(place)
      }
      return true
    }
  }
}
