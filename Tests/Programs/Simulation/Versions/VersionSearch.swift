import ApusCompatibility

/// Tries every short history of a ``VersionCluster``, the shortest first.
public struct VersionSearch {
  public struct Finding {
    /// What went wrong.
    public let fault: String
    /// The name of the exception that covers it. Without one, the finding is a bug.
    public let exception: String?
    /// The shortest history that shows it.
    public let history: String
    public fileprivate(set) var count = 1
  }

  private typealias Node = (cluster: VersionCluster, steps: [VersionStep])

  public private(set) var histories = 0
  private let plant: VersionPlant?
  private var found: [VersionFault: Finding] = [:]
  private var seen: Set<VersionCluster.Outline> = []

  public var findings: [Finding] {
    found.values.sorted { ($0.exception ?? "", $0.fault) < ($1.exception ?? "", $1.fault) }
  }

  /// The search ends with this finding.
  public var plantFound: Finding? { plant.flatMap { found[$0.fault] } }

  /// The exceptions that no history has needed.
  public var unusedExceptions: [String] {
    VersionException.allCases.filter { name in !found.keys.contains { $0.exception == name } }
      .map(\.rawValue)
  }

  /// - Parameters:
  ///   - steps: how many follow the founding.
  ///   - healthySteps: how many more follow those, without silence, from a cluster that has recovered.
  public init(steps: Int, healthySteps: Int, plant: VersionPlant? = nil) {
    self.plant = plant
    var nodes = extend([(VersionCluster(plant: plant), [])], by: VersionStep.foundings)
    for _ in 0..<steps { nodes = extend(nodes, by: VersionStep.operations + VersionStep.silences) }
    for _ in 0..<healthySteps {
      nodes = extend(nodes.filter { !$0.cluster.links.contains(false) }, by: VersionStep.operations)
    }
  }

  private mutating func extend(_ nodes: [Node], by steps: [VersionStep]) -> [Node] {
    var next: [Node] = []
    for node in nodes where plantFound == nil {
      for step in steps {
        var cluster = node.cluster
        let history = node.steps + [step]
        guard cluster.take(step) else { continue }
        cluster.settle()
        histories += 1
        for fault in Set(cluster.faults) { note(fault, history) }
        guard !cluster.isOver, seen.insert(cluster.outline).inserted else { continue }
        next.append((cluster, history))
      }
    }
    return next
  }

  private mutating func note(_ fault: VersionFault, _ history: [VersionStep]) {
    guard found[fault] == nil else {
      found[fault]?.count += 1
      return
    }
    found[fault] = Finding(
      fault: fault.kind.rawValue, exception: fault.exception?.rawValue,
      history: history.map(\.description).joined(separator: "; "))
  }
}

extension VersionCluster {
  /// Two clusters with the same outline are continued only once. It leaves out the members' numbers and
  /// timers.
  fileprivate struct Outline: Hashable {
    let members: [[AnyHashable]: Int]
    let log: [Entry]
  }

  fileprivate var outline: Outline {
    let outlines = members.enumerated().map { (number, member) -> [AnyHashable] in
      [
        member.program, member.state, member.condition, member.hasStarted, member.applied,
        member.excludesOlderPeers, leader == number, cut == number, links[number],
        Set(member.heard.values), member.wasSwappedUnseen, member.replaysForeignEntries,
        member.isLoneExport,
      ]
    }
    return Outline(members: Dictionary(outlines.map { ($0, 1) }, uniquingKeysWith: +), log: log)
  }
}
