// Reports and rules are written as semantic versions, so that etcd and earlier releases of Apus read
// them as releases of the right cluster version. docs/formats/peer.md lists the forms.

/// No release has this patch number. A higher one packs a release: 3.5.7001 is 3.7.1 at version 3.5.
private let heldPatch = 999
private let patchesPerMinor = 1000

extension ReportedVersion: LosslessStringConvertible {
  public init?(_ text: String) {
    guard let release = Release(text) else { return nil }
    self = release.patch == heldPatch ? .holding(release.withoutPatch) : .release(release)
  }

  public var description: String { release?.description ?? "\(version.minorText).\(heldPatch)" }
}

extension RecordedRule: LosslessStringConvertible {
  public init?(_ text: String) {
    guard let written = Release(text) else { return nil }
    let presence = Presence.allCases.last { text.hasSuffix($0.suffix) } ?? .unstated
    let (minor, patch) = written.patch.quotientAndRemainder(dividingBy: patchesPerMinor)
    switch written.patch {
    case ..<heldPatch: self = .oldest(written, presence)
    case heldPatch: self = .held(written.withoutPatch)
    default:
      self = .newer(Release(written.major, minor, patch), presence, than: written.withoutPatch)
    }
  }

  /// The rule for the oldest etcd of a cluster that is held at `version`, as far as the text can hold it.
  init(etcd: Release, heldAt version: Release) {
    let packable = Release(etcd.major, min(etcd.minor, heldPatch), min(etcd.patch, heldPatch - 1))
    self = etcd.minor > version.minor ? .newer(packable, than: version) : .oldest(etcd)
  }

  public var description: String {
    switch self {
    case .oldest(let release, let presence): release.description + presence.suffix
    case .newer(let release, let presence, let version):
      "\(version.minorText).\(release.minor * patchesPerMinor + release.patch)\(presence.suffix)"
    case .held(let version): ReportedVersion.holding(version).description
    }
  }
}

extension RecordedRule.Presence {
  /// Apus up to 0.5.0 ignores it.
  fileprivate var suffix: String {
    switch self {
    case .unstated: ""
    case .present: "+present"
    case .left: "+left"
    }
  }
}
