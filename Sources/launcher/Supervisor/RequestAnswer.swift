import ApusActors
import ApusConfiguration

/// One request from another shell, and its way to an answer.
struct RequestAnswer {
  let request: ControlRequest
  let session: ControlSession

  /// Carries out a request and answers it.
  func give(by supervisor: isolated Supervisor) async {
    await takeTurn(supervisor)
    defer { endTurn(supervisor) }
    if supervisor.endIsRequested && request.verb != .status {
      return session.send(.failed("the launcher is already stopping the cluster"))
    }
    let change = MembershipChange(request: request, session: session)
    do throws(ControlError) {
      let chosen = try await select(supervisor)
      switch request.verb {
      case .status:
        await supervisor.refreshRoles()
        return session.send(.status(supervisor.report()))
      case .stop where request.members.isEmpty:
        return supervisor.requestEnd("launcher stop", telling: session)
      case .stop: for member in chosen { await stop(member, supervisor) }
      case .kill: for member in chosen { await kill(member, supervisor) }
      case .restart: try await Restart.perform(chosen, for: session, supervisor)
      case .pause: for member in chosen { pause(member, supervisor) }
      case .resume: for member in chosen { resume(member, supervisor) }
      case .wait: try await waitUntilServing(supervisor)
      case .isolate, .partition, .delay: try await disturb(chosen, supervisor)
      case .heal: try heal(chosen, supervisor)
      case .add: try await change.add(to: supervisor)
      case .remove: for member in chosen { try await change.remove(member, from: supervisor) }
      case .replace: for member in chosen { try await change.replace(member, in: supervisor) }
      }
      session.send(.done)
    } catch {
      session.send(.failed(error.description))
    }
  }

  private func stop(_ member: ManagedMember, _ supervisor: isolated Supervisor) async {
    cancelRestart(member, supervisor)
    guard member.phase.isAlive else { return note("is not running", member) }
    supervisor.announceAction("is being stopped on request", member)
    let text = await supervisor.stop(member)
    supervisor.announce("stopped", member)
    session.send(.note(text))
  }

  private func kill(_ member: ManagedMember, _ supervisor: isolated Supervisor) async {
    cancelRestart(member, supervisor)
    guard let pid = member.pid else { return note("is not running", member) }
    supervisor.announceAction("killed on request (pid \(pid))", member)
    member.kill()
    await supervisor.waitForExit(of: member, atMost: Supervisor.killTime)
    note("killed (pid \(pid))", member)
  }

  private func pause(_ member: ManagedMember, _ supervisor: isolated Supervisor) {
    guard member.isAwake, let pid = member.pid else {
      return note("is \(member.phase.text); there is nothing to pause", member)
    }
    supervisor.announceAction("paused on request (pid \(pid))", member)
    member.pause()
    note("paused (pid \(pid))", member)
    supervisor.stateDidChange()
  }

  private func resume(_ member: ManagedMember, _ supervisor: isolated Supervisor) {
    guard let pid = member.pid else {
      return note("is \(member.phase.text); there is nothing to resume", member)
    }
    supervisor.announceAction("resumed on request (pid \(pid))", member, isFault: false)
    member.resume()
    note("resumed (pid \(pid))", member)
    supervisor.pollRoles()
    supervisor.stateDidChange()
  }

  private func cancelRestart(_ member: ManagedMember, _ supervisor: isolated Supervisor) {
    member.cancelRestart()
    supervisor.stateDidChange()
  }

  private func note(_ text: String, _ member: ManagedMember) {
    session.send(.note("\(member.name) \(text)"))
  }
}
