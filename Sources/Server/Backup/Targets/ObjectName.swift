import ApusBase

/// The rule for the names of objects, which is the same for all kinds of target.
enum ObjectName {
  /// A leading dot is excluded because `..` would leave the target, and because the folder target
  /// keeps its incomplete files under such a name.
  static func isValid(_ name: String) -> Bool {
    !name.utf8.contains(0)
      && name.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        .allSatisfy { !$0.isEmpty && $0.first != UInt8(ascii: ".") }
  }

  static func check(_ name: String) throws(TargetError) {
    guard isValid(name) else {
      throw TargetError(.invalid, "\(name.goQuoted) is not a valid name for a backup file")
    }
  }
}
