/// A map from sequential request IDs to values, most of which are short-lived.
///
/// An ID's low bits are its slot in an array, so the requests of a batch are adjacent and need no
/// hashing. An entry that is still present when its slot is needed again moves to a dictionary.
struct RequestTable<Value> {
  private static var placeCount: Int { 2048 }

  /// Empty until it is needed.
  private var recent: [Value?] = []
  /// The IDs of `recent`. They stand apart, so that looking at one copies no value.
  private var recentIDs: [UInt64?] = []
  private var older: [UInt64: Value] = [:]
  private(set) var count = 0

  private static func place(of id: UInt64) -> Int { Int(id % UInt64(placeCount)) }

  private func isRecent(_ id: UInt64) -> Bool { count > 0 && recentIDs[Self.place(of: id)] == id }

  func contains(_ id: UInt64) -> Bool { isRecent(id) || older[id] != nil }

  subscript(id: UInt64) -> Value? { isRecent(id) ? recent[Self.place(of: id)] : older[id] }

  /// Inserts a value, replacing any with the same ID.
  mutating func insert(_ value: consuming Value, at id: UInt64) {
    if recent.isEmpty {
      recent = Array(repeating: nil, count: Self.placeCount)
      recentIDs = Array(repeating: nil, count: Self.placeCount)
    }
    if contains(id) { _ = remove(id) }
    let place = Self.place(of: id)
    if let displaced = exchange(&recentIDs[place], with: id) { older[displaced] = recent[place] }
    recent[place] = value
    count += 1
  }

  mutating func remove(_ id: UInt64) -> Value? {
    let value: Value?
    if isRecent(id) {
      recentIDs[Self.place(of: id)] = nil
      value = recent[Self.place(of: id)].take()
    } else {
      value = older.isEmpty ? nil : older.removeValue(forKey: id)
    }
    if value != nil { count -= 1 }
    return value
  }

  /// Returns the matching entries, sorted by ID. Scans the whole table.
  func filter(_ isIncluded: (Value) -> Bool) -> [(id: UInt64, value: Value)] {
    var found = older.filter { isIncluded($0.value) }.map { (id: $0.key, value: $0.value) }
    if count > older.count {
      for case (let place, let id?) in recentIDs.enumerated() {
        if let value = recent[place], isIncluded(value) { found.append((id, value)) }
      }
    }
    return found.sorted { $0.id < $1.id }
  }
}
