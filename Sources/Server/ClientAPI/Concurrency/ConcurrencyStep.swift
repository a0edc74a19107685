import ApusBase
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// What a call of the Election or Lock service learns. A call has one request under way at a time.
enum ConcurrencyEvent {
  case started
  case granted(LeaseID)
  /// The results of `cleanUp` and `revoke`, which may be sent while a read is still under way.
  case cleanedUp, cleanUpFailed
  /// The answer to `write` or `read`.
  case answered(Etcdserverpb_TxnResponse)
  /// Events of the watch.
  case changed(Etcdserverpb_WatchResponse)
  /// The watch was cancelled: the history that it needs is compacted.
  case historyLost
  /// The request under way failed.
  case failed(EtcdError)
  /// Nobody waits for the call's answer any more.
  case cancelled
  /// The member is shutting down, so the call must not wait for others. It comes with every tick.
  case stopping
  /// Follows `retryLater`. With `sparesFront`, a key that has reached the front must stay.
  case retry(sparesFront: Bool)
}

/// What a call asks for next, in this order.
enum ConcurrencyAction {
  case grantLease
  /// These two take back what the call did. The member sends them whether or not the client waits.
  case revoke(LeaseID)
  case cleanUp(Etcdserverpb_TxnRequest)
  /// A transaction through the log.
  case write(Etcdserverpb_TxnRequest)
  /// A linearizable transaction that only reads.
  case read(Etcdserverpb_TxnRequest)
  /// Opens the call's watch; it had none.
  case watch([WatchCreate])
  case unwatch
  /// One message of a streaming answer.
  case send(V3electionpb_LeaderResponse)
  /// The answer: the call is over.
  case reply(any SwiftProtobuf.Message)
  /// The call is over.
  case fail(EtcdError)
  /// What failed shall be tried again a little later.
  case retryLater
}

/// One call of the Election or Lock service: a value that is told events and says what to do.
protocol ConcurrencyMachine {
  mutating func handle(_ event: ConcurrencyEvent) -> [ConcurrencyAction]
  /// Nothing is under way and nothing more will be asked for.
  var isFinished: Bool { get }
}

extension EtcdError {
  static let electionNotLeader = EtcdError(.unknown, "election: not leader")
  static let electionNoLeader = EtcdError(.unknown, "election: no leader")
  static let observeClosed = EtcdError(.unknown, "election: observe closed early")
  static let missingLeaderField = EtcdError(.unknown, "\"leader\" field must be provided")
  static let sessionExpired = EtcdError(.unknown, "mutex: session is expired")
  /// The store answered in a form that no request of ours has.
  static let unexpectedAnswer = EtcdError(.internal, "unexpected response from the store")
}
