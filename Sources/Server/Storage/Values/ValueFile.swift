import ApusBase
import Glibc

/// A file of large values, memory-mapped for reading. Bytes that a record references never change.
final class ValueFile: Sendable {
  typealias Number = UInt32

  enum Kind: String, CaseIterable {
    /// Written by the store: one value after the other.
    case packed
    /// A hard link to a WAL segment or to a received snapshot.
    case segment
  }

  struct Name: CustomStringConvertible {
    /// Sorts after the LMDB file's name, so that copying a running member's files in name order
    /// gets all values that the copied database references.
    private static let prefix = "values-"

    let number: Number
    let kind: Kind

    static func stem(_ number: Number) -> String { prefix + UInt64(number).paddedHex.suffix(8) }

    var description: String { "\(Self.stem(number)).\(kind.rawValue)" }

    static func parse(_ text: String) -> Name? {
      guard let number = Number(text.dropFirst(prefix.count).prefix(8), radix: 16) else {
        return nil
      }
      return Kind.allCases.map { Name(number: number, kind: $0) }.first { $0.description == text }
    }
  }

  let name: Name
  let path: String
  /// The file's size when it was opened, as far as a record can refer to it.
  let byteCount: Int
  // Safe on any thread: the map is read-only, stays for as long as this object, and is read only where writing is done.
  nonisolated(unsafe) let map: UnsafeRawBufferPointer

  /// - Parameter capacity: how long it may become; 0 if it does not grow.
  init(_ name: Name, _ file: borrowing File, capacity: Int = 0) throws(BackendError) {
    self.name = name
    path = file.path
    byteCount = min(try onDisk(file.byteCount()), ValuePlace.offsetMax)
    let count = max(byteCount, capacity)
    let start = count > 0 ? mmap(nil, count, PROT_READ, MAP_SHARED, file.descriptor, 0) : nil
    guard start != MAP_FAILED else { throw .system(file.path, "mmap", errno) }
    map = UnsafeRawBufferPointer(start: start, count: count)
  }

  deinit { munmap(UnsafeMutableRawPointer(mutating: map.baseAddress), map.count) }

  /// Whether this is a snapshot that only the store still has, with an end that no offset can reach.
  /// ``BulkLoader`` has copied the values there.
  var hasUnreachableEnd: Bool {
    guard byteCount == ValuePlace.offsetMax, let file = try? FileStatus(path) else { return false }
    return file.byteCount > byteCount && file.linkCount == 1
  }

  func cutUnreachableEnd(by maxBytes: Int) throws(BackendError) {
    let file = try onDisk(File(path, O_WRONLY))
    // The inode's link count must be durable first, or a crash could bring back the snapshot's
    // name for an incomplete file.
    try onDisk(file.sync())
    let rest = max(byteCount, try onDisk(file.byteCount()) - maxBytes)
    try onDisk(file.truncate(to: rest))
  }

  func uncheckedValue(at place: ValuePlace) throws(BackendError) -> UnsafeRawBufferPointer {
    let end = place.offset + place.byteCount
    guard end <= map.count else { throw .cutShort(file: path, byteCount: map.count, expected: end) }
    return UnsafeRawBufferPointer(rebasing: map[place.offset..<end])
  }

  func value(at place: ValuePlace) throws(BackendError) -> UnsafeRawBufferPointer {
    let value = try uncheckedValue(at: place)
    if let error = damage(of: value, at: place) { throw error }
    return value
  }

  /// - Parameter value: what ``uncheckedValue(at:)`` has returned.
  func damage(of value: UnsafeRawBufferPointer, at place: ValuePlace) -> BackendError? {
    guard MappedFaults.isReadable(value) else {
      return .unreadable(file: path, offset: place.offset)
    }
    if CRC32C.extend(0, value) == place.checksum { return nil }
    return .corrupted(file: path, detail: "wrong checksum of the value at offset \(place.offset)")
  }
}
