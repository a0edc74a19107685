public import ApusActors
public import ApusBase
public import ApusStorage
public import EtcdAPI
import FoundationEssentials
import SwiftProtobuf

/// What is asked of the actor that makes snapshot files for clients.
public enum StreamerInput: Sendable {
  case open(id: UInt64, SnapshotSource)
  /// A few more pieces.
  case next(id: UInt64)
  /// The client has gone.
  case close(id: UInt64)
}

/// The member around a ``SnapshotStreamer``. Called on its thread.
public protocol StreamerHost: Sendable {
  func deliver(_ id: UInt64, _ messages: [Bytes], isLast: Bool)
  func failed(_ id: UInt64, _ error: EtcdError)
}

/// The actor that turns views of the store into the messages of Maintenance.Snapshot.
///
/// Lives on a thread of its own, so that no read of a disk holds up the loop or a commit. It makes what
/// a client asks for and no more: one that has gone costs nothing.
public actor SnapshotStreamer: InboxActor {
  private static let piecesPerRead = 8
  /// Entries that are laid out for one client before another has its turn.
  private static let layoutBytes = 64 << 20

  public nonisolated let executor: any ActorExecutor
  public nonisolated let inbox = Inbox<StreamerInput>(name: "snapshots")
  private let version: String
  private let host: any StreamerHost
  private var open: [UInt64: SnapshotChunks] = [:]

  /// - Parameter version: the storage version that every message names.
  public init(version: String, executor: any ActorExecutor, host: any StreamerHost) {
    self.version = version
    self.executor = executor
    self.host = host
  }

  public func handle(_ input: StreamerInput) {
    switch input {
    case .open(let id, let source): open[id] = source.makeChunks()
    case .next(let id): next(id)
    case .close(let id): open[id] = nil
    }
  }

  private func next(_ id: UInt64) {
    guard let chunks = open[id] else { return }
    var messages: [Bytes] = []
    do {
      guard try chunks.prepare(maxBytes: Self.layoutBytes) else {
        inbox.send(.next(id: id))
        return
      }
      for _ in 0..<Self.piecesPerRead {
        guard let chunk = try chunks.next() else {
          messages.append(try message(chunks.finishHash(), remaining: 0))
          open[id] = nil
          return host.deliver(id, messages, isLast: true)
        }
        messages.append(try message(chunk.blob, remaining: chunk.remaining))
      }
      host.deliver(id, messages, isLast: false)
    } catch {
      open[id] = nil
      host.failed(id, EtcdError(.unknown, "\(error)"))
    }
  }

  private func message(_ blob: Bytes, remaining: UInt64) throws -> Bytes {
    try Etcdserverpb_SnapshotResponse.with {
      $0.blob = .init(blob)
      $0.remainingBytes = remaining
      $0.version = version
    }.serializedBytes()
  }
}
