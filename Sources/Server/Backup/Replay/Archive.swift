import ApusBase

/// The histories that a target holds. It lists the files only of those that are selected.
public struct Archive {
  private static let newest: Substring = "newest"

  public let target: any BackupTarget
  private let observer: any ReplayObserver

  public init(_ target: any BackupTarget, observer: any ReplayObserver) {
    self.target = target
    self.observer = observer
  }

  /// The histories that `name` selects, at least one, by cluster ID and from oldest to newest.
  ///
  /// - Parameters:
  ///   - name: a cluster ID, a history's ID or `newest`, or several of these with slashes. Empty
  ///     selects all.
  ///   - point: lists only what a restore of this point normally needs.
  public func histories(named name: String, for point: RestorePoint? = nil) throws -> [HistoryFiles]
  {
    let parts = Self.parts(of: name)
    let named = parts.lazy.compactMap { ClusterID($0, radix: 16) }.first
    var selected: [HistoryFiles] = []
    for cluster in try named.map({ [$0] }) ?? target.clusters() {
      let ids = try target.histories(of: cluster).filter { id in
        parts.allSatisfy {
          $0 == id.description || ClusterID($0, radix: 16) == cluster || $0 == Self.newest
        }
      }
      observer.begin("listing the files", total: ids.count)
      for id in ids.reversed() {
        defer { observer.advance(1) }
        guard let files = try HistoryFiles(id, in: target, for: point) else { continue }
        selected.append(files)
        if parts.contains(Self.newest) { break }
      }
    }
    guard selected.isEmpty else { return selected.sorted { $0.id < $1.id } }
    guard !parts.isEmpty else {
      throw ReplayError("\(target) holds no backup. Give the URL of the members' --backup-to")
    }
    throw choice("has no history \(GoText.quote(name))", among: try histories(named: "", for: .end))
  }

  /// The one history that `name` selects, or the only one of them that `fits`.
  ///
  /// The newest history is not a safe default: a cluster that lost its data and was founded again
  /// begins a newer, empty one.
  public func history(
    named name: String, for point: RestorePoint? = nil, where fits: (HistoryFiles) -> Bool
  ) throws -> HistoryFiles {
    let selected = try histories(named: name, for: point)
    if Self.parts(of: name).contains(Self.newest), let last = Self.successor(among: selected) {
      return last
    }
    let candidates = selected.count == 1 ? selected : selected.filter(fits)
    guard candidates.count != 1 else { return candidates[0] }
    throw choice("has several histories", among: candidates.isEmpty ? selected : candidates)
  }

  /// Whether `name` spells out one history, as opposed to a cluster or `newest`.
  public static func isExplicit(_ name: String) -> Bool {
    parts(of: name).contains { HistoryID(cluster: 0, name: $0) != nil }
  }

  /// An error that lists histories for the user to choose from.
  public func choice(_ problem: String, among histories: [HistoryFiles]) -> ReplayError {
    let lines = histories.map { history in
      let span = history.ranges.first.map { "\($0.first.text) to \(history.end.text)" }
      return "\n  \(history.id.fullName)  \(span ?? "no full snapshot yet")"
    }
    return ReplayError("\(target) \(problem). Select one with --history:\(lines.joined())")
  }

  /// The history that began after all others had ended. A restore usually changes the cluster ID,
  /// so numbers cannot order them. Among clusters that ran side by side, none is the newest.
  private static func successor(among histories: [HistoryFiles]) -> HistoryFiles? {
    histories.first { history in
      let begin = history.ranges.first?.first ?? history.end
      return histories.allSatisfy { $0.id == history.id || $0.end.time < begin.time }
    }
  }

  private static func parts(of name: String) -> [Substring] {
    name.lowercased().split(separator: "/")
  }
}

extension HistoryID {
  /// The name by which users select a history. It is also the path of its folder.
  public var fullName: String { "\(cluster.paddedHex)/\(self)" }
}
