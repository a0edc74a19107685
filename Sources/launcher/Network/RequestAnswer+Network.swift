import ApusConfiguration

extension RequestAnswer {
  /// Carries out `isolate`, `partition` and `delay`.
  func disturb(_ chosen: [ManagedMember], _ supervisor: isolated Supervisor)
    async throws(ControlError)
  {
    let others = try await members(called: request.others, supervisor)
    let network = try network(of: supervisor)
    guard request.atClients || network.canIdentifyCallers else {
      throw ControlError(
        "this kernel does not report the owners of connections; load its module tcp_diag, or use --clients"
      )
    }
    let names = chosen.map { $0.name }
    var side: NetworkFault.Side = request.atClients ? .clients : .otherMembers
    if request.verb == .partition {
      guard chosen.count < supervisor.members.count, !others.contains(where: chosen.contains) else {
        throw ControlError("a partition needs two sides; name different members for each")
      }
      if !others.isEmpty { side = .members(others.map { $0.name }) }
    }
    for group in request.verb == .partition ? [names] : names.map({ [$0] }) {
      let fault = NetworkFault(members: group, side: side, delay: request.time)
      // A new delay replaces an earlier one, but does not end a cut.
      let kept = network.faults.filter {
        ($0.members, $0.side, $0.delay == nil) != (group, side, fault.delay == nil)
      }
      report("\(fault)", isFault: true, supervisor)
      network.faults = kept + [fault]
    }
  }

  func heal(_ chosen: [ManagedMember], _ supervisor: isolated Supervisor) throws(ControlError) {
    let network = try network(of: supervisor)
    let names = chosen.map { $0.name }
    let healed = network.faults.filter {
      request.members.isEmpty || $0.names.contains(where: names.contains)
    }
    if healed.isEmpty, namesRole(supervisor), let fault = network.faults.first {
      throw ControlError(
        "no fault names \(chosen.names()); to end \"\(fault)\", run: launcher heal "
          + fault.members[0] + supervisor.configOption)
    }
    if healed.isEmpty { session.send(.note("there is nothing to heal")) }
    for fault in healed { report("healed: \(fault)", isFault: false, supervisor) }
    network.faults.removeAll(where: healed.contains)
  }

  private func network(of supervisor: isolated Supervisor) throws(ControlError) -> RelayedNetwork {
    if let network = supervisor.network { return network }
    throw ControlError(
      "this cluster's traffic does not pass the launcher; add `network: relayed` to "
        + "\(supervisor.cluster.path), then stop and start the launcher")
  }

  private func report(_ text: String, isFault: Bool, _ supervisor: isolated Supervisor) {
    supervisor.journal?.note(text, isFault: isFault)
    supervisor.console.print(supervisor.formatter.clusterEvent(text, at: Clock.timeOfDay()))
    session.send(.note(text))
  }
}
