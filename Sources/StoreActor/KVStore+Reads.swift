import ApusActors
import ApusBase
import ApusScheduling
import EtcdAPI
import RaftActor
import SwiftProtobuf

/// Reads that wait for an entry to be applied.
struct WaitingReads {
  let reads: [StoreRead]
  let atLeast: LogIndex
}

/// What is left of a slice for reads, in the time that it takes to look at a key. Counted, not timed, so that a simulation
/// repeats.
private struct ReadSlice {
  // What a read is taken to cost beside its answer's bytes. A range may look at keys that it does not return.
  static let visitsPerKey = 2
  static let visitsPerRange = 16
  static let bytesPerVisit = KVStore.sliceBytes / KVStore.sliceVisits

  var visitsLeft = KVStore.sliceVisits
}

extension StoreRead {
  /// In whose line it waits if it has to; nil for what is brief and concerns leases, and the member's own.
  fileprivate var line: ClientIdentity? {
    switch kind {
    case .key, .range, .txn, .leases, .leaseTimeToLive(_, keys: true): reader
    default: nil
    }
  }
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

  /// Answers reads for one slice. What clients ask of keys beyond that waits for their turns, as does what comes behind it.
  func serve(_ reads: [StoreRead]) {
    var slice = ReadSlice()
    if readLines.isEmpty {
      line(up: serve(reads[...], in: &slice), in: &slice)
    } else {
      line(up: reads[...], in: &slice)
    }
  }

  /// Serves those that need not wait.
  private func line(up reads: ArraySlice<StoreRead>, in slice: inout ReadSlice) {
    var next = reads.startIndex
    while next < reads.endIndex {
      let reader = reads[next].line
      var run = reads[next...].prefix { $0.line == reader }
      next = run.endIndex
      guard let reader else {
        var unlimited = ReadSlice(visitsLeft: .max)
        _ = serve(run, in: &unlimited)
        continue
      }
      if !readLines.contains(reader) { run = serve(run, in: &slice) }
      if !run.isEmpty { readLines.append(run, of: reader) }
    }
  }

  /// Whether clients have left so many responses unread that no large one should be added.
  var isShortOfMemory: Bool { settings.memory.responses.available <= replies.longBytes }

  var hasQueuedReads: Bool {
    !readLines.isEmpty || !readsAwaitingMemory.isEmpty && !isShortOfMemory
  }

  /// One slice for those that wait for their turns, and one for those that have waited for memory.
  func serveReadLines() {
    var slice = ReadSlice()
    while slice.visitsLeft > 0, !isShortOfMemory, let (read, _) = readsAwaitingMemory.popFirst() {
      _ = serve(read, in: &slice)
    }
    slice = ReadSlice()
    while slice.visitsLeft > 0, let (reads, reader) = readLines.popFirst() {
      let rest = serve(reads, in: &slice)
      if !rest.isEmpty { readLines.prepend(rest, of: reader) }
    }
  }

  /// - Returns: those for which the slice had nothing left.
  private func serve(
    _ reads: ArraySlice<StoreRead>, in slice: inout ReadSlice
  ) -> ArraySlice<StoreRead> {
    guard slice.visitsLeft > 0 else { return reads }
    var before = Instant.now
    var next = reads.startIndex
    while next < reads.endIndex, slice.visitsLeft > 0 {
      if (next - reads.startIndex) % Self.prefetchGroup == 0 {
        prefetch(reads[next...].prefix(Self.prefetchGroup))
      }
      let read = reads[next]
      next += 1
      let succeeded = answer(read, in: &slice)
      // One look at the clock per read: the end of one is the beginning of the next.
      let after = Instant.now
      switch read.kind {
      case .key, .range: host.rangeTook(succeeded, after - before)
      default: break
      }
      before = after
    }
    host.measured(.applied(machine.takeCounts()))
    return reads[next...]
  }

  /// - Returns: false if the key-value store has refused it.
  private func answer(_ read: StoreRead, in slice: inout ReadSlice) -> Bool {
    slice.visitsLeft -= read.isBrief ? ReadSlice.visitsPerKey : ReadSlice.visitsPerRange
    do {
      if let message = try serve(read) {
        if message.count <= Limits.smallResponseBytes || !postpone(read) {
          replies.append(message, to: read.id)
        }
        slice.visitsLeft -= message.count / ReadSlice.bytesPerVisit
      } else {
        slice.visitsLeft -= Self.sliceVisits
      }
    } catch {
      fail(read.id, EtcdError(catching: error))
      return !(error is KVError)
    }
    return true
  }

  /// Has a client's read begin again later if memory is short. Only reading shows that a response
  /// is large, so that attempt is wasted, but it took at most one slice.
  private func postpone(_ read: StoreRead) -> Bool {
    guard isShortOfMemory, read.connection != 0, let reader = read.reader
    else { return false }
    readsAwaitingMemory.append([read], of: reader)
    return true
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
      return try Self.read(key, &machine)
    case .range(let request, let takesPieces):
      machine.counts.ranges += 1
      return try range(request, read, takesPieces: takesPieces)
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
    guard !postpone(read) else { return }
    if machine.auth.isEnabled, let caller = read.caller {
      long.permit = (read.kind, caller, machine.auth.revision)
    }
    if let reader = read.reader { long.reader = reader }
    longReads.add(long)
  }

  private func range(
    _ request: RangeOperation, _ read: StoreRead, takesPieces: Bool
  ) throws -> Bytes? {
    if request.rangeEnd.isEmpty { return try Self.read(request, &machine) }
    var cursor = try machine.kv.openRange(request)
    if try machine.kv.advance(&cursor, visits: Self.sliceVisits, bytes: Self.sliceBytes) {
      return machine.responseEncoder.encode(cursor.result)
    }
    let long = LongRange(id: read.id, request: request, takesPieces: takesPieces, cursor: cursor)
    begin(long, for: read)
    return nil
  }

  // Through `inout`, for they would be handed a copy of the whole state.

  private static func read(_ key: ShortKey, _ machine: inout StateMachine<DiskRecords>)
    throws(KVError) -> Bytes
  {
    let (encoder, revision) = (machine.responseEncoder, machine.kv.currentRevision)
    guard let state = key.withBytes({ machine.kv.index.state(at: machine.kv.index.find($0)) })
    else { return encoder.encode(RangeResult(revision: revision)) }
    var response: Bytes = []
    let damagedReads = machine.kv.store.damagedReads
    machine.kv.store.withParts(at: state.revision) {
      response = encoder.range(of: $0, revision: revision)
    }
    guard machine.kv.store.damagedReads == damagedReads else { throw .damagedValue }
    return response
  }

  private static func read(
    _ request: RangeOperation, _ machine: inout StateMachine<DiskRecords>
  ) throws(KVError) -> Bytes {
    machine.responseEncoder.encode(try machine.kv.range(request))
  }
}
