// What lock and elect have in common.

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

/// The oldest key under a name, held by this process.
struct HeldKey: Sendable {
  let key: OwnedKey
  private let lease: LeaseSession
  private let session: Session
  private let interruption: Interruption

  /// Waits until all who came before are gone, runs `body`, and lets the next one in.
  ///
  /// - Parameters:
  ///   - ttl: seconds until others notice that this process is gone.
  ///   - lost: what to say if the lease ends before the wait does.
  static func during(
    _ name: String, value: String = "", ttl: Int64, lost: String, _ session: Session,
    _ body: (HeldKey) async throws(CommandFailure) -> Void
  ) async throws(CommandFailure) {
    let lease = try await reporting { () async throws(EtcdClientError) in
      try await LeaseSession(session.client, ttl: ttl)
    }
    let interruption = try Interruption()
    let acquired = try await interruption.cancelling { () async throws(CommandFailure) in
      try await reporting { () async throws(EtcdClientError) in
        try await lease.acquire(Data(RawText.bytes(name)), value: Data(RawText.bytes(value)))
      }
    }
    guard let key = acquired else { throw CommandFailure(CommandFailure.Code.error, lost) }
    do throws(CommandFailure) {
      try await body(
        HeldKey(key: key, lease: lease, session: session, interruption: interruption))
    } catch {
      // The cluster may be unreachable, and the key of a lost lease is about to expire anyway.
      if !lease.isLost { try? await key.release() }
      throw error
    }
    try await reporting { () async throws(EtcdClientError) in try await key.release() }
  }

  /// Prints the key as `get` does; whether it was there.
  ///
  /// - Throws: `lost`, with exit code 1, if the lease is lost before the key has been read.
  func show(lost: String) async throws(CommandFailure) -> Bool {
    var request = Etcdserverpb_RangeRequest()
    request.key = key.key
    let outcome = try? await lease.whileHeld {
      () async -> Result<Etcdserverpb_RangeResponse, EtcdClientError> in
      do throws(EtcdClientError) {
        return .success(try await session.client.range(request, CallOptions(timeout: .never)))
      } catch {
        return .failure(error)
      }
    }
    guard let outcome else { throw CommandFailure(CommandFailure.Code.error, lost) }
    let response = try await reporting { () async throws(EtcdClientError) in try outcome.get() }
    try GetCommand.show(response, session)
    return !response.kvs.isEmpty
  }

  /// Runs a command, and stops it before the lease can expire.
  ///
  /// - Throws: `lost`, with exit code 1, if the lease was lost.
  func run(
    _ command: [String], variables: [String], lost: String
  ) throws(CommandFailure) -> Subprocess.End {
    let end = GuardedJob(lease: lease, interruption: interruption)
      .run(command, variables: variables)
    guard let end, !lease.isLost else { throw CommandFailure(CommandFailure.Code.error, lost) }
    return end
  }

  /// Returns when a signal comes.
  ///
  /// - Throws: `lost`, with exit code 1, if the lease ends before.
  func waitForSignal(lost: String) async throws(CommandFailure) {
    do throws(CommandFailure) {
      try await interruption.cancelling { () async throws(CommandFailure) in
        try await reporting { () async throws(EtcdClientError) in try await lease.waitUntilLost() }
      }
    } catch {
      guard interruption.isRaised else { throw error }
    }
    if !interruption.isRaised { throw CommandFailure(CommandFailure.Code.error, lost) }
  }
}
