import ApusBase
import Synchronization

/// All metrics of a process, and their text form (Prometheus exposition format 0.0.4).
///
/// Metrics are registered once, at assembly; the registry's lock is never taken by an update.
public final class MetricsRegistry: Sendable {
  public enum Kind: String, Sendable { case counter, gauge, histogram }

  fileprivate enum Source: Sendable {
    case counter(Counter)
    case gauge(Gauge)
    case histogram(Histogram)
    case counters(Labelled<Counter>)
    case gauges(Labelled<Gauge>)
    case histograms(Labelled<Histogram>)
    /// Computed when rendered; nil leaves the metric out.
    case computed(@Sendable () -> Double?)
    /// Computed when rendered: the value of each series by its label values.
    case computedSeries(labels: [String], @Sendable () -> [[String]: Double])
  }

  fileprivate struct Family: Sendable {
    let name: String
    let help: String
    let kind: Kind
    let source: Source
  }

  /// What is known about a metric before it has any value.
  struct Descriptor {
    let name: String
    let help: String
    let kind: Kind
    let labels: [String]
  }

  private let families = Mutex<[Family]>([])

  public init() {}

  private func add(_ name: String, _ help: String, _ kind: Kind, _ source: Source) {
    families.withLock { families in
      precondition(!families.contains { $0.name == name }, "metric \(name) exists already")
      families.append(Family(name: name, help: help, kind: kind, source: source))
    }
  }

  // A metric's name must be new in every one of these (precondition).

  public func counter(_ name: String, _ help: String) -> Counter {
    let metric = Counter()
    add(name, help, .counter, .counter(metric))
    return metric
  }

  public func gauge(_ name: String, _ help: String) -> Gauge {
    let metric = Gauge()
    add(name, help, .gauge, .gauge(metric))
    return metric
  }

  public func histogram(_ name: String, _ help: String, bounds: [Double]) -> Histogram {
    let metric = Histogram(bounds: bounds)
    add(name, help, .histogram, .histogram(metric))
    return metric
  }

  public func counters(_ name: String, _ help: String, labels: [String]) -> Labelled<Counter> {
    let metric = Labelled(labels) { Counter() }
    add(name, help, .counter, .counters(metric))
    return metric
  }

  public func gauges(_ name: String, _ help: String, labels: [String]) -> Labelled<Gauge> {
    let metric = Labelled(labels) { Gauge() }
    add(name, help, .gauge, .gauges(metric))
    return metric
  }

  public func histograms(_ name: String, _ help: String, labels: [String], bounds: [Double])
    -> Labelled<Histogram>
  {
    let model = Histogram(bounds: bounds)
    let metric = Labelled(labels) { Histogram(like: model) }
    add(name, help, .histogram, .histograms(metric))
    return metric
  }

  /// A value that is computed at each ``render()``, on its thread; nil leaves the metric out.
  public func computed(
    _ name: String, _ help: String, kind: Kind, _ value: @escaping @Sendable () -> Double?
  ) {
    precondition(kind != .histogram, "a computed metric is one number")
    add(name, help, kind, .computed(value))
  }

  /// Gauges that come and go. They are computed at each ``render()``, on its thread.
  ///
  /// - Parameter series: returns the value of each series by its label values.
  public func computedGauges(
    _ name: String, _ help: String, labels: [String],
    _ series: @escaping @Sendable () -> [[String]: Double]
  ) {
    add(name, help, .gauge, .computedSeries(labels: labels, series))
  }

  private var sortedFamilies: [Family] { families.withLock { $0 }.sorted { $0.name < $1.name } }

  /// All registered metrics by name, including those that have no series yet.
  var descriptors: [Descriptor] {
    sortedFamilies.map {
      Descriptor(name: $0.name, help: $0.help, kind: $0.kind, labels: $0.labels)
    }
  }

  /// The body of `GET /metrics`. Families are sorted by name, series by label values. Families
  /// with labels that have no series yet are left out.
  public func render() -> [UInt8] {
    var text = MetricsText(capacity: 256 << 10)
    for family in sortedFamilies { family.render(into: &text) }
    return text.bytes
  }
}

extension MetricsRegistry.Family {
  fileprivate var labels: [String] {
    switch source {
    case .counter, .gauge, .histogram, .computed: []
    case .computedSeries(let labels, _): labels
    case .counters(let labelled): labelled.labelNames
    case .gauges(let labelled): labelled.labelNames
    case .histograms(let labelled): labelled.labelNames
    }
  }

  fileprivate func render(into text: inout MetricsText) {
    switch source {
    case .counter(let metric):
      text.header(name, help, kind.rawValue)
      text.sample(name, [], Double(metric.value))
    case .gauge(let metric):
      text.header(name, help, kind.rawValue)
      text.sample(name, [], Double(metric.value))
    case .histogram(let metric):
      text.header(name, help, kind.rawValue)
      text.histogram(name, [], metric)
    case .computed(let value):
      guard let value = value() else { return }
      text.header(name, help, kind.rawValue)
      text.sample(name, [], value)
    case .computedSeries(let names, let series):
      let rows = series().sorted { $0.key.lexicographicallyPrecedes($1.key) }
        .map { (MetricsText.labels(names, $0), $1) }
      render(rows, into: &text) { $0.sample(name, $1, $2) }
    case .counters(let labelled):
      render(labelled.rows, into: &text) { $0.sample(name, $1, Double($2.value)) }
    case .gauges(let labelled):
      render(labelled.rows, into: &text) { $0.sample(name, $1, Double($2.value)) }
    case .histograms(let labelled):
      render(labelled.rows, into: &text) { $0.histogram(name, $1, $2) }
    }
  }

  private func render<Metric>(
    _ rows: [(Bytes, Metric)], into text: inout MetricsText,
    _ write: (inout MetricsText, Bytes, Metric) -> Void
  ) {
    if rows.isEmpty { return }
    text.header(name, help, kind.rawValue)
    for (labels, metric) in rows { write(&text, labels, metric) }
  }
}
