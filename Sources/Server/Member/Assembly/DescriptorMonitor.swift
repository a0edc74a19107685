import ApusActors
import ApusObservability

/// Warns before the process runs out of file descriptors, without which no client can connect.
enum DescriptorMonitor {
  static let period: Duration = .seconds(600)

  static func check(_ log: EtcdLogger) {
    guard let used = ProcessMetrics.openDescriptors(),
      let limit = DescriptorLimit.current, Double(used) >= 0.8 * Double(limit)
    else { return }
    log.warn(
      "80% of file descriptors are used", ("used", used), ("limit", limit),
      ("advice", "raise the limit with ulimit -n, or with LimitNOFILE in the systemd unit"))
  }
}
