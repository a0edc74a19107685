// The releases of etcd between which stores differ.

import ApusBase
import ApusCommandKit

/// The version that a store of etcd carries.
///
/// The store itself says it from 3.6 on, and has been the same ever since 3.5
/// (`schemaChanges` in etcd's server/storage/schema/schema.go, v3.7.1).
struct StorageVersion: Comparable, CustomStringConvertible {
  var major: Int64
  var minor: Int64

  static let oldest = StorageVersion(major: 3, minor: 5)
  /// The first that is written into the store.
  static let firstStored = StorageVersion(major: 3, minor: 6)
  static let newest = StorageVersion(major: 3, minor: 7)

  init(major: Int64, minor: Int64) {
    self.major = major
    self.minor = minor
  }

  /// Reads `3.6.0`, as the store has it.
  init?(stored text: Bytes) {
    let parts = String(decoding: text, as: UTF8.self).split(separator: ".").compactMap { Int64($0) }
    guard parts.count == 3 else { return nil }
    self.init(major: parts[0], minor: parts[1])
  }

  static func < (left: StorageVersion, right: StorageVersion) -> Bool {
    (left.major, left.minor) < (right.major, right.minor)
  }

  var description: String { "\(major).\(minor)" }
  var stored: String { "\(major).\(minor).0" }

  /// The versions that a store passes through on its way to `target`, or why there is no way.
  func steps(to target: StorageVersion) throws(CommandFailure) -> [StorageVersion] {
    func failure(_ reason: String) -> CommandFailure {
      CommandFailure(CommandFailure.Code.error, "cannot create migration plan: \(reason)")
    }
    guard major == target.major else {
      throw failure("changing major storage version is not supported")
    }
    // Of versions that are not known the first on the way is named.
    guard self <= .newest else { throw failure("version \"\(stored)\" is not supported") }
    guard target <= .newest else {
      let next = StorageVersion(major: major, minor: Self.newest.minor + 1)
      throw failure("version \"\(next.stored)\" is not supported")
    }
    let minors =
      minor < target.minor
      ? Array((minor + 1)...target.minor) : Array((target.minor..<minor).reversed())
    return minors.map { StorageVersion(major: major, minor: $0) }
  }
}
