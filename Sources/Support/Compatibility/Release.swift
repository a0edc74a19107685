/// A release of etcd, or the version of a cluster or a store, whose patch is 0.
public struct Release: Comparable, Hashable, Sendable, CustomStringConvertible {
  public let major: Int
  public let minor: Int
  public let patch: Int

  public init(_ major: Int, _ minor: Int, _ patch: Int = 0) {
    (self.major, self.minor, self.patch) = (major, minor, patch)
  }

  /// Reads a semantic version: three decimal numbers, perhaps followed by `-pre` or `+build`.
  public init?(_ text: String) {
    let parts = text.prefix { $0 != "-" && $0 != "+" }
      .split(separator: ".", omittingEmptySubsequences: false)
    let numbers = parts.compactMap { Int($0) }
    guard parts.count == 3, numbers.count == 3 else { return nil }
    self.init(numbers[0], numbers[1], numbers[2])
  }

  public static func < (left: Release, right: Release) -> Bool {
    (left.major, left.minor, left.patch) < (right.major, right.minor, right.patch)
  }

  public func isOneMinorBelow(_ other: Release) -> Bool {
    major == other.major && minor == other.minor - 1
  }

  public var withoutPatch: Release { Release(major, minor) }
  public var description: String { "\(major).\(minor).\(patch)" }
  /// `3.5`.
  public var minorText: String { "\(major).\(minor)" }
}
