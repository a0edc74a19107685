import ApusBase

/// A release of etcd, or the version of a cluster: `X.Y.Z`, compared by number.
public struct Release: Comparable, Sendable, CustomStringConvertible {
  public var major: Int
  public var minor: Int
  public var patch: Int
  /// Only ``Membership/oldestRelease`` may have one.
  public var mark: Mark?

  /// A suffix that says whether a member runs this release. Apus up to 0.5.0 ignores it.
  public enum Mark: String, CaseIterable, Sendable {
    /// See ``Release/needsMark``.
    case present = "+present"
    /// Its rules are kept for a rollback, but a silent member need not be taken for it.
    case left = "+left"
  }

  public init(_ major: Int, _ minor: Int, _ patch: Int = 0) {
    self.major = major
    self.minor = minor
    self.patch = patch
  }

  public init?(_ text: String) {
    let parts = text.split(separator: ".").prefix(3).map { part in
      Int(part.prefix { $0.isNumber })
    }
    guard parts.count >= 2, let major = parts[0], let minor = parts[1] else { return nil }
    self.init(major, minor, parts.count > 2 ? parts[2] ?? 0 : 0)
    mark = Mark.allCases.first { text.hasSuffix($0.rawValue) }
  }

  public static func < (left: Release, right: Release) -> Bool {
    (left.major, left.minor, left.patch) < (right.major, right.minor, right.patch)
  }

  public func isOneMinorBelow(_ other: Release) -> Bool {
    major == other.major && minor == other.minor - 1
  }

  public var description: String { "\(major).\(minor).\(patch)\(mark?.rawValue ?? "")" }
  public var withoutMark: Release { Release(major, minor, patch) }
}

extension Release {
  /// The release whose behaviour Apus has.
  public static let own = Release(ProductVersion.etcd) ?? Release(3, 7)
  /// The oldest release to which `--compatible-with` and downgrades lead.
  public static let oldestWayBack = Release(3, 5)
  private static let imitatedPatch = 999

  /// What a member of Apus reports to its peers while it holds the cluster at this minor version.
  public var imitated: Release { Release(major, minor, Self.imitatedPatch) }
  public var isImitated: Bool { patch == Self.imitatedPatch }

  /// How a cluster that is held at this version records its oldest etcd, which follows its own rules
  /// even if it is newer: 3.5.7001 stands for 3.7.1. Earlier releases of Apus treat that like ``imitated``.
  public func recording(_ etcd: Release) -> Release {
    guard etcd.minor > minor else { return etcd }
    return Release(major, minor, min(etcd.minor, 999) * 1000 + min(etcd.patch, 998))
  }

  public var newerMember: Release? {
    patch > Self.imitatedPatch ? Release(major, patch / 1000, patch % 1000) : nil
  }

  /// The form that cluster and storage versions have: `3.5.0`.
  public var withoutPatch: Release { Release(major, minor) }

  /// `3.5`.
  public var minorText: String { "\(major).\(minor)" }
}

extension Membership {
  /// The cluster version. It is also nil for 3.0, which only means that a member did not respond.
  public var decidedVersion: Release? {
    clusterVersion.flatMap(Release.init).flatMap { $0 >= Release(3, 4) ? $0 : nil }
  }

  /// The older release that a downgrade in progress is to bring in place of Apus.
  public var downgradeTarget: Release? {
    downgrade.flatMap { Release($0.targetVersion) }
      .flatMap { $0 >= .oldestWayBack && $0.minor < Release.own.minor ? $0 : nil }
  }
}
