import ApusScheduling

/// Schedules long reads round-robin by client, and accounts for their memory. A client with many
/// reads delays other clients no more than a client with one.
struct LongReadTurns: ~Copyable {
  private let memory: MemoryBudget
  /// The part of the responses that only further steps can free.
  private let unfinished = Budget()
  /// The one read that runs to its next output whatever memory it needs.
  private var ahead: UInt64?
  private var byID: [UInt64: LongRead] = [:]
  // These hold ids, so that a cancelled read need not be searched for: it is skipped in its turn.
  private var ready = FairQueue<ClientIdentity, UInt64>()
  private var awaitingMemory = FairQueue<ObjectIdentifier?, UInt64>()

  init(memory: MemoryBudget = MemoryBudget()) { self.memory = memory }

  var hasReady: Bool { !ready.isEmpty || awaitingMemory.hasFirst(where: { mayRun($0) }) }

  func mayRun(_ id: UInt64) -> Bool {
    guard let read = byID[id], ahead != id, !fits(read) else { return true }
    // Unfinished reads do not count here, or they would wait for each other's memory for ever.
    let held = (read.account?.used ?? 0) - unfinished.used
    return ahead == nil && memory.admitsResponse(.max / 2, held: held, ignoring: unfinished.used)
  }

  /// A step can meet a value of any size, so the smallest slice is not enough for it.
  private func fits(_ read: LongRead) -> Bool {
    guard read.memory.bytes <= Limits.concurrentResponseBytes else { return false }
    guard let account = read.account else { return true }
    return memory.admitsResponse(Limits.sliceBytes, held: 0)
      && (read.isPaced || memory.admitsResponse(0, held: account.used))
  }

  subscript(id: UInt64) -> LongRead? { byID[id] }

  /// Returns the reads of one type, sorted by ID so that simulations are deterministic. Scans all
  /// reads.
  func reads<Kind: LongRead>(_ kind: Kind.Type) -> [Kind] {
    byID.values.compactMap { $0 as? Kind }.sorted { $0.id < $1.id }
  }

  /// Schedules a read. It may be new, need another slice, or replace the read with the same ID.
  mutating func add(_ read: LongRead) {
    byID[read.id] = read
    // Even without rows it holds a request and a cursor.
    var bytes = max(read.byteCount, Limits.callOverheadBytes)
    read.withRange { bytes += $0.sorter?.byteCount ?? 0 }
    read.memory = Permit(of: read.account ?? memory.responses, bytes: bytes)
    read.unfinished = Permit(of: unfinished, bytes: bytes)
    if ahead == read.id, !read.isReady { ahead = nil }
    guard read.isReady, !read.isInLine, !read.isAtReader else { return }
    read.isInLine = true
    ready.append(read.id, of: read.reader)
  }

  /// Called when reads have changed their accounts.
  mutating func requeue() {
    while let id = awaitingMemory.popFirst()?.element {
      if let read = byID[id] { ready.append(id, of: read.reader) }
    }
  }

  /// Makes a waiting read runnable again.
  mutating func resume(_ read: LongRead) {
    read.isReady = true
    add(read)
  }

  /// Returns the next read to run. After its slice, the caller must add it again or remove it.
  mutating func takeNext() -> LongRead? {
    // The queue is moved out, because its test reads the rest of this value.
    var waiting = exchange(&awaitingMemory, with: FairQueue())
    var admitted = waiting.popFirst(where: { mayRun($0) })?.element
    awaitingMemory = waiting
    while let id = admitted.take() ?? ready.popFirst()?.element {
      guard let read = byID[id] else { continue }
      guard mayRun(id) else {
        awaitingMemory.append(id, of: read.account.map(ObjectIdentifier.init))
        continue
      }
      read.isInLine = false
      guard read.isReady else { continue }
      if ahead == nil, !fits(read) { ahead = id }
      return read
    }
    return nil
  }

  mutating func remove(_ id: UInt64) {
    byID[id] = nil
    if ahead == id { ahead = nil }
  }
}
