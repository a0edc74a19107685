public import ApusActors
public import RaftActor

// Which inputs are handled by their sender's loop while the STORE thread sleeps (`Errand`).

extension KVStore {
  private static let entriesMax = 4
  /// Watchers, each of which might want what is applied, and leases, each of which may have run out.
  private static let observersMax = 64

  /// Whether the actors of the STORE thread need less time for a tick than it takes to wake the thread, which
  /// is most of what an idle member does.
  public nonisolated static func ticksAreBrief(_ status: StoreStatus) -> Bool {
    max(status.watch.watchers, status.leaseCount) <= observersMax
  }

  /// Sends committed entries; a few short puts become an errand of the loop on which this is called.
  public nonisolated func submit(_ entries: [Entry], from loop: any TurnExecutor) {
    let isBrief =
      entries.count <= Self.entriesMax && entries.allSatisfy(InternalRequestEnvelope.isBrief)
      && status.watch.watchers <= Self.observersMax
    inbox.send(.apply(entries), asErrandOf: loop, isBrief ? .brief : nil)
  }
}
