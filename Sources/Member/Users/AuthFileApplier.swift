import ApusActors
import ApusBase
import ApusClientAPI
import ApusConfiguration
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// The actor that applies `--auth-file` once the member has joined, and before it serves clients.
///
/// It proposes one change of its ``AuthPlan`` at a time. It has a thread of its own, because it
/// hashes passwords.
actor AuthFileApplier: InboxActor {
  enum Input: Sendable {
    /// The member has applied an entry that it proposed, so its users and roles are recent.
    case start
    case answered(StoreReply.Outcome)
  }

  nonisolated let executor: any ActorExecutor
  nonisolated let inbox = Inbox<Input>(name: "auth file", limit: 16)
  private let store: KVStore
  private let servers: ServerInboxes
  private let controller: Inbox<ControllerInput>
  private let log: EtcdLogger
  private let fatal: FatalExit
  private var plan: AuthPlan
  /// The change that is on its way, and the auth revision at which it was chosen.
  private var proposed: (summary: String, revision: UInt64)?

  /// Nil without `--auth-file`.
  init?(_ wiring: MemberWiring, _ store: KVStore) throws {
    guard !wiring.configuration.authFile.isEmpty else { return nil }
    plan = try AuthPlan(
      AuthFile(path: wiring.configuration.authFile), bcryptCost: wiring.auth.bcryptCost)
    executor = try ThreadExecutor(name: "apus-auth-file")
    self.store = store
    servers = wiring.servers
    controller = wiring.controllerInbox
    log = wiring.log
    fatal = wiring.fatal
  }

  func handle(_ input: Input) {
    guard case .answered(let outcome) = input, let proposed else { return proposeNextChange() }
    switch outcome {
    case .message:
      log.info("applied a change from the auth file", ("change", proposed.summary))
    case .failure(let error) where store.status.auth.revision == proposed.revision:
      log.warn(
        "failed to apply a change from the auth file; trying again", ("change", proposed.summary),
        ("error", error.message))
      controller.send(.authFileApplied(false))
      return
    case .failure:
      // Another member has changed users or roles meanwhile, probably in the same way.
      break
    }
    proposeNextChange()
  }

  private func proposeNextChange() {
    let status = store.status
    guard let change = plan.nextChange(of: status.auth) else { return finish(status.auth) }
    guard !status.membership.hasOldAuth else {
      // etcd 3.4 ignores a request's password hash, and would accept the empty password instead.
      fatal.end("--auth-file needs etcd 3.5 or newer on all members; remove the flag until then")
    }
    guard let payload: Bytes = try? change.request.serializedBytes() else {
      preconditionFailure("only a missing required field fails encoding, and requests have none")
    }
    proposed = (change.summary, status.auth.revision)
    servers.send(.proposeAsRoot(change.kind, payload) { [inbox] in inbox.send(.answered($0)) })
  }

  private func finish(_ state: AuthState) {
    for user in plan.usersWhoRefusePasswords(in: state) {
      log.warn(
        "the auth file has a password for a user who was created with --no-password; to set it, "
          + "delete the user and restart a member", ("user", user))
    }
    controller.send(.authFileApplied(true))
  }
}
