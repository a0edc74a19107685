/// The lines that two texts do not share, with a few of the others around them.
enum LineDifference {
  private static let context = 2
  /// The standard library's comparison takes quadratic time in the worst case.
  private static let comparedLinesMax = 2000

  /// Each line begins with `+`, `-` or a space, or is `…` for lines that are left out.
  static func lines(from old: [String], to new: [String]) -> [String] {
    let head = zip(old, new).prefix(while: isSame).count
    let tail = zip(old[head...].reversed(), new[head...].reversed()).prefix(while: isSame).count
    let rows =
      new[..<head].map { "  " + $0 }
      + middle(Array(old[head...].dropLast(tail)), Array(new[head...].dropLast(tail)))
      + new.suffix(tail).map { "  " + $0 }
    let isShown = rows.indices.map { index in
      rows[max(0, index - context)...min(rows.count - 1, index + context)]
        .contains { $0.utf8.first != UInt8(ascii: " ") }
    }
    guard isShown.contains(true) else { return [] }
    return rows.indices.compactMap { index in
      isShown[index] ? rows[index] : index == 0 || isShown[index - 1] ? "…" : nil
    }
  }

  /// `==` would take two spellings of an accented letter for the same.
  private static func isSame(_ old: String, _ new: String) -> Bool {
    old.utf8.elementsEqual(new.utf8)
  }

  private static func middle(_ old: [String], _ new: [String]) -> [String] {
    guard old.count + new.count <= comparedLinesMax else {
      return old.map { "- " + $0 } + new.map { "+ " + $0 }
    }
    var (removed, added) = (Set<Int>(), Set<Int>())
    for change in new.difference(from: old, by: isSame) {
      switch change {
      case .remove(let offset, _, _): removed.insert(offset)
      case .insert(let offset, _, _): added.insert(offset)
      }
    }
    var (rows, left, right) = ([String](), 0, 0)
    while left < old.count || right < new.count {
      if removed.contains(left) {
        rows.append("- " + old[left])
        left += 1
      } else {
        rows.append((added.contains(right) ? "+ " : "  ") + new[right])
        left += added.contains(right) ? 0 : 1
        right += 1
      }
    }
    return rows
  }
}
