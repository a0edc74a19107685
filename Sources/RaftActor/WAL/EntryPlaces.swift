public import ApusBase
import Synchronization

/// The locations of large entries in the WAL, so that the store need not write their values again.
///
/// The WAL adds a location once the entry is durable. The store keeps a segment by making a hard
/// link to it. That is safe because the WAL only ever appends to a segment or unlinks it.
public final class EntryPlaces: Sendable {
  public struct Place: Equatable, Sendable {
    public let index: LogIndex
    public let term: Term
    /// The path of its file.
    public let segment: String
    public let offset: Int
  }

  /// The minimum size of a large entry. For smaller values, a reference costs much of what it
  /// saves.
  public static let longBytes = 512

  private struct State {
    /// By ascending index.
    var places: [Place] = []
    var acceptsPlaces = true
  }

  private let state = Mutex(State())

  public init() {}

  /// Returns the locations in index order. They may include entries that a later leader has
  /// overwritten, so the caller must compare the term.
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
