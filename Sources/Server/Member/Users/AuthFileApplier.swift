import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
import ApusObservability
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// The actor that applies `--auth-file` once the member has joined, and before it serves clients.
///
/// It proposes one change of its ``AuthPlan`` at a time. It has a thread of its own, because it
/// hashes passwords. A learner changes nothing, because it may be a trial or a rarely visited copy.
actor AuthFileApplier: InboxActor {
  enum Input: Sendable {
    /// The member has applied an entry that it proposed, so its users and roles are recent.
    case start(besideEtcd34: Bool)
    /// The outcome of a change, and the auth revision at which the change was chosen.
    case answered(StoreReply.Outcome, summary: String, revision: UInt64)
  }

  nonisolated let executor: any ActorExecutor
  nonisolated let inbox = Inbox<Input>(name: "auth file", limit: 16)
  private let member: MemberID
  private let store: KVStore
  private let servers: ServerInboxes
  private let controller: Inbox<ControllerInput>
  private let log: EtcdLogger
  private let fatal: FatalExit
  private var plan: AuthPlan

  init(_ plan: AuthPlan, _ wiring: MemberWiring, _ store: KVStore) throws {
    self.plan = plan
    executor = try ThreadExecutor(name: "apus-auth-file")
    member = wiring.storage.member
    self.store = store
    servers = wiring.servers
    controller = wiring.controllerInbox
    log = wiring.log
    fatal = wiring.fatal
  }

  func handle(_ input: Input) {
    switch input {
    case .start where store.status.membership.isLearner(member):
      if plan.nextChange(of: store.status.auth) != nil {
        log.warn(
          "the auth file differs from the cluster's users and roles, and a learner does not apply "
            + "it; update the file before this member restarts as a voter")
      }
      controller.send(.authFileApplied(true))
    case .start(let besideEtcd34):
      if besideEtcd34, plan.nextChange(of: store.status.auth) != nil {
        // etcd 3.4 ignores a request's password hash, and would accept the empty password instead.
        fatal.end("--auth-file needs etcd 3.5 or newer on all members; remove the flag until then")
      }
      proposeNextChange()
    case .answered(let outcome, let summary, let revision):
      answered(outcome, summary, chosenAt: revision)
    }
  }

  private func answered(_ outcome: StoreReply.Outcome, _ summary: String, chosenAt revision: UInt64)
  {
    switch outcome {
    case .message:
      log.info("applied a change from the auth file", ("change", summary))
    case .failure(let error) where store.status.auth.revision == revision:
      log.warn(
        "failed to apply a change from the auth file; trying again", ("change", summary),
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
    let state = store.status.auth
    guard let change = plan.nextChange(of: state) else { return finish(state) }
    guard let payload: Bytes = try? change.request.serializedBytes() else {
      preconditionFailure("only a missing required field fails encoding, and requests have none")
    }
    servers.send(
      .proposeAsRoot(change.kind, payload) { [inbox, summary = change.summary] in
        inbox.send(.answered($0, summary: summary, revision: state.revision))
      })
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
