import ApusBase
import ApusObservability
import ApusScheduling

/// `--memory-budget`, of which requests and responses have one half each. Loop thread only.
final class ProxyMemory {
  /// Includes what is kept to resume streams. Beyond it, requests are refused.
  let requests: Budget
  /// Beyond it, the members are held back, and clients that do not read are disconnected.
  let responses: Budget
  /// Limits what members may send ahead beyond the first window of each stream.
  let windows: Budget
  /// Limits the large watch responses that are held back until they are complete.
  let completeEvents: Budget
  /// The size of the responses in `waiting`.
  let wanted = Budget()
  private var waiting = FirstInFirstOut<ResponseFlow>()

  init(bytes: Int, requestBytesMax: Int) {
    requests = Budget(limit: max(bytes / 2, 8 * requestBytesMax))
    responses = Budget(limit: bytes / 2)
    windows = Budget(limit: bytes / 16)
    completeEvents = Budget(limit: bytes / 16)
  }

  func register(in metrics: MetricsRegistry) {
    let budgets = [
      ["requests"]: requests, ["responses"]: responses, ["windows"]: windows,
      ["events"]: completeEvents, ["waiting"]: wanted,
    ]
    metrics.computedGauges(
      "apus_memory_budget_used_bytes", "The part of --memory-budget that each use holds.",
      labels: ["use"]
    ) { budgets.mapValues { Double($0.used) } }
  }

  /// One response may overdraw the budget, so that none is too large to be relayed.
  var isShort: Bool { responses.available <= wanted.used }

  func wait(_ flow: ResponseFlow) { waiting.append(flow) }

  func admitWaiting() {
    while responses.available > 0, let flow = waiting.popFirst() { flow.admit() }
  }
}
