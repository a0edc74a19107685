import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import StoreActor

/// What a batch of watch responses holds, and how long it took to send.
struct DeliveryTimes {
  private let start = Instant.now
  private var messages = 0
  private var events = 0
  private var control = 0
  private var progress = 0

  mutating func add(_ delivery: StreamDelivery) {
    messages += delivery.messages.count
    events += delivery.events
    control += delivery.control
    progress += delivery.progress
  }

  /// Records the elapsed time, divided evenly among the messages.
  func observe(in metrics: WatchMetrics) {
    guard messages > 0 else { return }
    let each = Instant.now.seconds(since: start) / Double(messages)
    let responses = messages - control - progress
    metrics.sendStream.observe(each, times: responses)
    if responses > 0, events > 0 {
      metrics.sendPerEvent.observe(each * Double(responses) / Double(events), times: events)
    }
    metrics.sendControl.observe(each, times: control)
    metrics.sendProgress.observe(each, times: progress)
  }
}
