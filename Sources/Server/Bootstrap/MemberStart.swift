import ApusActors
import ApusAutopilot
import ApusBase
package import ApusConfiguration
import ApusDataDirectory
package import ApusIntegrity
import ApusObservability
package import ApusPeerTransport
package import ApusStorage

/// Takes a process from its flags and its data directory to a place in a cluster.
package enum MemberStart {
  package enum Outcome: Sendable {
    /// The configuration has `--force-new-cluster` only if this start has carried it out.
    case member(MemberStorage, MemberConfiguration)
    case standby(Damage)
    /// The program must restart itself.
    case again(RestartReason)
  }

  /// Blocks the loop while it works on files, so nothing else may depend on that loop.
  ///
  /// - Parameters:
  ///   - restart: nil if an operator or a supervisor has started the process.
  ///   - failed: called if the store fails later, on any thread.
  /// - Throws: ``StartPlanner/Removed``, or the reason why the member cannot start.
  package static func run(
    _ flags: MemberConfiguration, after restart: RestartReason?, backup: StartPlanner.BackupCheck?,
    display: any ApplicantDisplay, runtime: LoopRuntime,
    failed: @escaping @Sendable (BackendError) -> Never
  ) async throws -> Outcome {
    let forceFlag = try await ForceFlag(flags, after: restart, runtime)
    var configuration = flags
    configuration.forceNewCluster = forceFlag == .applies
    do {
      // A founder that registers and then cannot start would keep its place in the registry.
      if configuration.registry != nil { try requirePorts(of: configuration, on: runtime.loop) }

      let loader = StorageLoader(configuration: configuration, runtime: runtime, failed: failed)
      let disk = MemberDisk(loader, isWALDamaged: restart?.rejoinCause?.isDamage == true)
      let planner = StartPlanner(
        configuration, AutopilotSettings(configuration), disk: disk, backup: backup,
        runtime: runtime)
      guard let plan = try await planner.run(observed: restart?.rejoinCause, display: display)
      else {
        runtime.log.named("autopilot").info("examining the data directory again")
        return .again(forceFlag == .applies ? .repeatForcedStart : .resume)
      }
      try await closeDisplay(on: runtime)

      let directory = try disk.takeDirectory() ?? loader.prepare()
      if case .restart = plan {
        runtime.log.info("server has already been initialized")
        if directory.needsConversion || forceFlag == .applies {
          try requirePorts(of: configuration, on: runtime.loop)
        }
      }
      let storage = try await loader.load(plan, from: directory)
      try configuration.directory.forgetApplication()
      forceFlag.updateMark(configuration, storage.start)
      return .member(storage, configuration)
    } catch {
      guard let damage = Damage(atStart: error, configuration) else { throw error }
      return .standby(damage)
    }
  }

  /// Opens and closes all ports, so that a start that must fail does so before it changes the data.
  private static func requirePorts(of configuration: MemberConfiguration, on loop: EventLoop) throws
  {
    defer { loop.closeAll() }
    let reusesPorts = configuration.socketReusePort
    for (urls, reusePort) in [
      (configuration.listenClientURLs, reusesPorts),
      (configuration.listenClientHTTPURLs, reusesPorts),
      (configuration.listenMetricsURLs, false), (configuration.listenPeerURLs, false),
    ] {
      for address in urls.listenAddresses {
        _ = try Listener.listen(
          on: address, loop: loop, options: .init(reusePort: reusePort), onAccept: { $0.close() })
      }
    }
  }

  /// Closes the ports and signal handlers of the ``ApplicantDisplay``, which a blocked loop could not
  /// serve.
  private static func closeDisplay(on runtime: LoopRuntime) async throws {
    // Without another iteration of the loop, a signal that has just been caught would be lost.
    try await runtime.sleep(for: .zero)
    runtime.loop.closeAll()
  }
}
