import ApusBase
import EtcdAPI
import FoundationEssentials
import StoreActor
import SwiftProtobuf

/// Lock and Campaign: puts a key in line and waits until every older one is gone.
///
/// Whoever waits watches the key right before its own, so a key that goes wakes one waiter; and its
/// own key, which goes with its lease. Before the call succeeds, a single linearizable read has to
/// show both that no older key is left and that the own key is still there.
///
/// A key names a lease and not a call, so a call that is repeated at another member finds the key of
/// the first. Three rules keep the first call's clean-up from deleting a key that holds the lock:
///
/// 1. Every call writes the key, which keeps its create revision and so its place. The mod revision
///    of that write is the call's stamp.
/// 2. A call wins only when it has seen the key at the front with its own stamp.
/// 3. A clean-up deletes the key only if it bears the call's stamp, and never if the call found it
///    at the front, where an earlier call may have won with it.
struct AcquireMachine: ConcurrencyMachine {
  enum Purpose: Equatable {
    case lock
    case candidacy(value: Data)
  }

  private enum State: Equatable {
    case idle
    case granting
    case entering(isAdopting: Bool)
    case checking
    case waiting
    /// The key has reached the front with the stamp of another call, and is written once more.
    case reclaiming
    /// Takes back what the call did; then tells the error, if there is anybody left to tell.
    case leaving(EtcdError?)
    case finished
  }

  private let name: Data
  private let contest: Contest
  private let purpose: Purpose
  private var state = State.idle
  private var lease: LeaseID
  /// The lease was granted for this call, and ends with it if it fails.
  private var ownsLease = false
  private var key = Data()
  /// The revision that created `key`; 0 = not known.
  private var revision: Int64 = 0
  /// The revision at which this call wrote `key`, unless it found the key at the front.
  private var stamp: Int64?
  private var header = Etcdserverpb_ResponseHeader()
  private var isAbandoned = false

  init(name: Data, lease: LeaseID, purpose: Purpose) {
    self.name = name
    self.lease = lease
    self.purpose = purpose
    contest = Contest(name: name)
  }

  var isFinished: Bool { state == .finished }

  /// While the key is being written: the machine that cleans up if that write is applied after the
  /// call has ended. A lease that was granted for the call is revoked instead.
  var heir: AcquireMachine? {
    guard case .entering = state, !ownsLease else { return nil }
    var heir = self
    heir.isAbandoned = true
    return heir
  }

  mutating func handle(_ event: ConcurrencyEvent) -> [ConcurrencyAction] {
    switch (state, event) {
    case (.idle, .started):
      guard lease == 0 else { return enter() }
      state = .granting
      return [.grantLease]
    case (.granting, .granted(let granted)):
      lease = granted
      ownsLease = true
      return isAbandoned ? leave(nil) : enter()
    case (.entering, .answered(let response)): return entered(response)
    case (.reclaiming, .answered(let response)):
      guard response.succeeded else { return lose() }
      if purpose == .lock { header = response.header }
      return win()
    case (.checking, .answered(let response)): return checked(response)
    case (.waiting, .changed(let response)):
      return response.events.isEmpty ? [] : [.unwatch] + check()
    case (.waiting, .historyLost): return [.unwatch] + check()
    case (.waiting, .stopping), (.checking, .stopping): return [.unwatch] + leave(.stopped)
    case (.leaving(let error), .cleanedUp): return end(error)
    case (.leaving(let error), .cleanUpFailed):
      // A client that still waits has waited long enough.
      state = .leaving(nil)
      return (error.map { [.fail($0)] } ?? []) + [.retryLater]
    case (.leaving, .retry(let sparesFront)): return cleanUp(sparingFront: sparesFront)
    case (_, .failed(let error)): return failed(error)
    case (_, .cancelled): return cancelled()
    default: return []
    }
  }

  // MARK: - In

  /// The first attempt leaves an existing key alone, so it does no harm if it is applied late.
  private mutating func enter(adopting: Bool = false) -> [ConcurrencyAction] {
    state = .entering(isAdopting: adopting)
    key = contest.key(of: lease)
    var (creation, adoption): (Etcdserverpb_RequestOp, Etcdserverpb_RequestOp) =
      switch purpose {
      case .lock: (.put(key, Data(), lease), .touch(key))
      case .candidacy(let value): (.put(key, value, lease), .put(key, value, lease))
      }
    adoption.requestPut.prevKv = true
    return [
      .write(
        .ifCreated(
          key, at: 0, then: [creation, contest.oldest],
          otherwise: adopting ? [adoption, contest.oldest] : []))
    ]
  }

  private mutating func entered(_ response: Etcdserverpb_TxnResponse) -> [ConcurrencyAction] {
    let isNew = response.succeeded
    guard isNew || state == .entering(isAdopting: true) else {
      return isAbandoned ? end(nil) : enter(adopting: true)
    }
    guard response.responses.count == 2 else { return leave(.unexpectedAnswer) }
    header = response.header
    revision = isNew ? header.revision : response.responses[0].responsePut.prevKv.createRevision
    let oldest = response.responses[1].responseRange.kvs.first
    let isOldest = oldest == nil || oldest?.createRevision == revision
    if isNew || !isOldest { stamp = header.revision }
    guard !isAbandoned else { return leave(nil) }
    return isOldest ? win() : check()
  }

  private mutating func check() -> [ConcurrencyAction] {
    state = .checking
    return [.read(.always([contest.predecessor(of: revision), .get(key)]))]
  }

  private mutating func checked(_ response: Etcdserverpb_TxnResponse) -> [ConcurrencyAction] {
    guard response.responses.count == 2 else { return leave(.unexpectedAnswer) }
    // A key of the same name but of another creation belongs to somebody else's call.
    guard let own = response.responses[1].responseRange.kvs.first, own.createRevision == revision
    else { return lose() }
    guard let predecessor = response.responses[0].responseRange.kvs.first else {
      guard own.modRevision == stamp else {
        state = .reclaiming
        return [.write(.ifCreated(key, at: revision, then: [.touch(key)]))]
      }
      if purpose == .lock { header = response.header }
      return win()
    }
    state = .waiting
    let next = response.header.revision + 1
    return [
      .watch(
        [predecessor.key, key].map {
          WatchCreate(key: Bytes($0), startRevision: next, noPut: true)
        })
    ]
  }

  private mutating func win() -> [ConcurrencyAction] {
    state = .finished
    switch purpose {
    case .lock:
      return [
        .reply(
          V3lockpb_LockResponse.with {
            $0.header = header
            $0.key = key
          })
      ]
    case .candidacy:
      return [
        .reply(
          V3electionpb_CampaignResponse.with {
            $0.header = header
            $0.leader = .with {
              $0.name = name
              $0.key = key
              $0.rev = revision
              $0.lease = lease
            }
          })
      ]
    }
  }

  // MARK: - Out

  private mutating func lose() -> [ConcurrencyAction] {
    end(purpose == .lock ? .sessionExpired : .electionNotLeader)
  }

  private mutating func failed(_ error: EtcdError) -> [ConcurrencyAction] {
    switch state {
    case .idle, .waiting, .leaving, .finished: []
    case .granting, .reclaiming: end(error)
    case .entering, .checking: leave(error)
    }
  }

  private mutating func cancelled() -> [ConcurrencyAction] {
    switch state {
    case .idle: return end(nil)
    case .granting, .entering:
      // Whether there is something to take back is not known yet.
      isAbandoned = true
      return []
    case .reclaiming: return end(nil)
    case .checking: return leave(nil)
    case .waiting: return [.unwatch] + leave(nil)
    case .leaving:
      state = .leaving(nil)
      return []
    case .finished: return []
    }
  }

  private mutating func leave(_ error: EtcdError?) -> [ConcurrencyAction] {
    guard ownsLease || stamp != nil else { return end(error) }
    state = .leaving(isAbandoned ? nil : error)
    return cleanUp(sparingFront: false)
  }

  private func cleanUp(sparingFront: Bool) -> [ConcurrencyAction] {
    guard !ownsLease, let stamp else { return [.revoke(lease)] }
    let deletion = Etcdserverpb_TxnRequest.delete(key, ifModifiedAt: stamp)
    return [.cleanUp(sparingFront ? contest.ifAnyOlder(than: revision, then: deletion) : deletion)]
  }

  private mutating func end(_ error: EtcdError?) -> [ConcurrencyAction] {
    state = .finished
    return error.map { [.fail($0)] } ?? []
  }
}
