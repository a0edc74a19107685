import ApusActors
import ApusBase

/// Files whose place another one has taken. Their names are gone; what they take on the disk is given
/// back bit by bit once the last reader has moved on.
public struct ReplacedFiles {
  public enum Progress: Equatable, Sendable {
    case done
    /// There is more to give back.
    case goesOn
    /// Somebody still reads one of the files.
    case waitsForReaders
  }

  private var environments: [Environment] = []
  /// A file that nobody reads any more.
  private var shrinking: UnlinkedFile?

  var isEmpty: Bool { environments.isEmpty && shrinking == nil }

  /// Keeps the file until it can be given back.
  mutating func add(_ environment: Environment) { environments.append(environment) }

  mutating func reclaim(maxBytes: Int) -> Progress {
    if shrinking == nil, !environments.isEmpty {
      guard let position = firstUnread() else { return .waitsForReaders }
      if let file = try? environments[position].file?.duplicate() { shrinking = UnlinkedFile(file) }
      // Closes it, and takes the pages out of this process's memory.
      environments.remove(at: position)
    }
    if let file = shrinking, !file.shrink(by: maxBytes) { return .goesOn }
    shrinking = nil
    return environments.isEmpty ? .done : .goesOn
  }

  private mutating func firstUnread() -> Int? {
    environments.indices.first { isKnownUniquelyReferenced(&environments[$0]) }
  }
}
