public import ApusBase
import Synchronization

/// Where the log has written the data of long entries, so that the store need not write their values again.
///
/// The log adds to it once they are durable. Who wants to keep a segment gives it a second name (a hard link), and
/// asks again afterwards: the log forgets a place before it looks for such names, and reuses no file that has one.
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

  /// By ascending index.
  private let places = Mutex<[Place]>([])

  public init() {}

  /// Ascending. Entries that a later leader has replaced may be among them: the term tells.
  public func places(through index: LogIndex) -> [Place] {
    places.withLock { Array($0.prefix { $0.index <= index }) }
  }

  public func contains(_ place: Place) -> Bool { places.withLock { $0.contains(place) } }

  public func forget(through index: LogIndex) {
    places.withLock { $0.removeFirst($0.prefix { $0.index <= index }.count) }
  }

  /// - Parameter written: in the order of the log.
  func add(_ written: [Place]) {
    places.withLock { places in
      for place in written {
        while let last = places.last, last.index >= place.index { places.removeLast() }
        places.append(place)
      }
    }
  }
}
