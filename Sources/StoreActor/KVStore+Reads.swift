import Actors
import Base
import EtcdAPI
import RaftActor
import SwiftProtobuf

/// Reads that wait for an entry to be applied.
struct WaitingReads {
  var reads: [StoreRead]
  let atLeast: LogIndex
  /// When they came.
  let tick: Int
}

extension KVStore {
  func serveWaitingReads() {
    guard !waitingReads.isEmpty else { return }
    var rest: [WaitingReads] = []
    for waiting in waitingReads {
      if waiting.atLeast <= machine.applied { serve(waiting.reads) } else { rest.append(waiting) }
    }
    waitingReads = rest
  }

  func serve(_ reads: [StoreRead]) {
    var before = Instant.now
    var repliedAt = before
    for (position, read) in reads.enumerated() {
      if position % Self.prefetchGroup == 0 {
        prefetch(reads[position...].prefix(Self.prefetchGroup))
      }
      var succeeded = true
      do {
        if let message = try serve(read) {
          replies.append(message, to: read.id)
          hasServed = true
        }
      } catch let error as EtcdError {
        fail(read.id, error)
      } catch let error as KVError {
        fail(read.id, EtcdError(error))
        succeeded = false
      } catch let error as LeaseError {
        fail(read.id, EtcdError(error))
      } catch {
        fail(read.id, EtcdError(.internal, "\(error)"))
      }
      // One look at the clock per read: the end of one is the beginning of the next.
      let after = Instant.now
      switch read.kind {
      case .key, .range: host.rangeTook(succeeded, after - before)
      default: break
      }
      before = after
      deliverOutput(since: &repliedAt, now: after)
    }
    host.measured(.applied(machine.takeCounts()))
  }

  func fail(_ id: UInt64, _ error: EtcdError) {
    replies.append(StoreReply(id: id, outcome: .failure(error)))
  }

  /// - Returns: the answer, or nil if it comes later.
  private func serve(_ read: StoreRead) throws -> Bytes? {
    if machine.auth.isEnabled, let caller = read.caller { try authorize(read.kind, caller) }
    switch read.kind {
    case .key(let key):
      machine.counts.ranges += 1
      return Self.read(key, &machine)
    case .range(let request):
      machine.counts.ranges += 1
      return try range(request, read)
    case .rangeStream(let request):
      machine.counts.ranges += 1
      begin(StreamedRange(id: read.id, cursor: try machine.kv.openRange(request)), for: read)
      return nil
    case .txn(let request):
      machine.counts.ranges += UInt64(request.success.count)
      var cursor = try machine.kv.openReadOnlyTxn(request)
      if try machine.kv.advance(&cursor, visits: Self.sliceVisits, bytes: Self.sliceBytes) {
        return machine.responseEncoder.encode(cursor.result)
      }
      begin(LongTxn(id: read.id, cursor: cursor), for: read)
      return nil
    case .hashKV(let revision, let isComputed):
      // 0 is the current revision, and a compaction at 0 is possible, too.
      let isComputed = isComputed || revision <= 0
      if !isComputed, let hash = compactionHashes.hash(at: revision) { return try message(hash) }
      try beginHash(read.id, at: revision, isComputed: isComputed)
      return nil
    case .leases:
      return try Etcdserverpb_LeaseLeasesResponse.with {
        $0.header = machine.header()
        $0.leases = machine.lessor.leases.map { id in .with { $0.id = id } }
      }.serializedBytes()
    case .leaseTimeToLive(let id, let keys): return try timeToLive(id, withKeys: keys)
    case .leaseKeepAlive(let lease): return try keepAlive(lease, id: read.id)
    case .leaseAccess, .nothing: return []
    }
  }

  private func begin(_ long: LongRead, for read: StoreRead) {
    long.caller = read.caller
    longReads.add(long, of: read.reader)
  }

  private func range(_ request: RangeOperation, _ read: StoreRead) throws -> Bytes? {
    if request.rangeEnd.isEmpty { return try Self.read(request, &machine) }
    var cursor = try machine.kv.openRange(request)
    if try machine.kv.advance(&cursor, visits: Self.sliceVisits, bytes: Self.sliceBytes) {
      return machine.responseEncoder.encode(cursor.result)
    }
    begin(LongRange(id: read.id, request: request, cursor: cursor), for: read)
    return nil
  }

  // Through `inout`, for they would be handed a copy of the whole state.

  private static func read(_ key: ShortKey, _ machine: inout StateMachine<DiskRecords>) -> Bytes {
    let (encoder, revision) = (machine.responseEncoder, machine.kv.currentRevision)
    guard let state = key.withBytes({ machine.kv.index.state(at: machine.kv.index.find($0)) })
    else { return encoder.encode(RangeResult(revision: revision)) }
    var response: Bytes = []
    machine.kv.store.withParts(at: state.revision) {
      response = encoder.range(of: $0, revision: revision)
    }
    return response
  }

  private static func read(
    _ request: RangeOperation, _ machine: inout StateMachine<DiskRecords>
  ) throws(KVError) -> Bytes {
    machine.responseEncoder.encode(try machine.kv.range(request))
  }
}
