import ApusBase

/// One run of the simulation and how it ended.
public struct RunResult: Sendable {
  public let seed: UInt64
  public let violation: Violation?
  public let traceHash: UInt64
  public let counts: RunCounts
  /// Simulated nanoseconds.
  public let time: UInt64
  public let story: [String]
  public let options: SimulationOptions
}

/// What is simulated.
public enum Layer: String, CaseIterable, Sendable {
  /// Raft cores with their state machines: fast.
  case core
  /// The actors of members on a replayable executor: everything but the sockets.
  case member
  /// The cores, each with an archiver, and a target that fails.
  case backup
  /// Cores and the decisions of `--membership=auto`, on machines that lose their disks.
  case autopilot
}

/// What is run: a seed, and what is changed of what it draws.
public struct RunRequest: Sendable {
  public var seed: UInt64
  public var layer = Layer.core
  public var without: [FaultKind] = []
  public var seconds: Int?
  public var members: Int?
  public var plant: Plant?
  public var drill: Drill?
  public var storyLines = 0

  public init(seed: UInt64) { self.seed = seed }

  public var options: SimulationOptions {
    var generator = SeededGenerator(seed: seed ^ 0x5157_41d5)
    var options = SimulationOptions.random(&generator)
    // Each step of this layer does far more.
    if layer == .member { options.seconds = 2 + options.seconds / 3 }
    options.hasLongValues = layer == .member && Bool.random(using: &generator)
    if layer == .member { options.flow = .random(&generator) }
    if layer == .backup { options.backup = BackupOptions(&generator) }
    if layer == .autopilot {
      // A replacement takes many election timeouts.
      options.seconds *= 3
      options.lostDisk = Int.random(in: 20...400, using: &generator)
    }
    if let drill { (options.flow.drill, options.flow.memoryBytes) = (drill, .max) }
    if let plant { options.favour(plant) }
    if let drill = options.flow.drill { options.prepare(for: drill) }
    if let seconds { options.seconds = seconds }
    if let members { options.members = members }
    for kind in without { options.remove(kind) }
    return options
  }

  public func run() -> RunResult {
    switch layer {
    case .core, .backup:
      World(seed: seed, options: options, plant: plant, storyLines: storyLines).result()
    case .member:
      MemberWorld(seed: seed, options: options, plant: plant, storyLines: storyLines).result()
    case .autopilot:
      AutopilotWorld(seed: seed, options: options, plant: plant, storyLines: storyLines).result()
    }
  }
}

extension RunRequest {
  /// Leaves out what the failure does not need: kinds of faults, members, time.
  ///
  /// - Parameter fails: whether a request still fails in the same way.
  public func shrunk(_ fails: (RunRequest) -> Bool) -> RunRequest {
    var best = self
    for kind in FaultKind.allCases where !best.without.contains(kind) {
      var candidate = best
      candidate.without.append(kind)
      if fails(candidate) { best = candidate }
    }
    for members in 1..<best.options.members {
      var candidate = best
      candidate.members = members
      if fails(candidate) {
        best = candidate
        break
      }
    }
    var seconds = best.options.seconds
    while seconds > 1 {
      var candidate = best
      candidate.seconds = seconds / 2
      guard fails(candidate) else { break }
      best = candidate
      seconds /= 2
    }
    return best
  }

  /// The command that runs it again.
  public var command: String {
    var words = ["simulate", "--seed", String(seed)]
    if layer != .core { words += ["--layer", layer.rawValue] }
    if !without.isEmpty { words += ["--without", without.map(\.rawValue).joined(separator: ",")] }
    if let members { words += ["--members", String(members)] }
    if let seconds { words += ["--seconds", String(seconds)] }
    if let drill { words += ["--drill", drill.rawValue] }
    if let plant { words += ["--plant", plant.rawValue] }
    return words.joined(separator: " ")
  }
}
