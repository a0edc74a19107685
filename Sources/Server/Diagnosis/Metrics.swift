/// The numbers of a Prometheus page.
public struct Metrics: Sendable {
  /// One line of the page.
  public struct Series: Sendable {
    /// The text between the braces.
    fileprivate let labels: Substring
    public let value: Double

    /// The value of a label, without its escapes.
    public subscript(label: String) -> String? {
      var rest = labels.unicodeScalars[...]
      while let equals = rest.firstIndex(of: "=") {
        let name = String(rest[..<equals].drop { $0 == "," })
        rest = rest[equals...].dropFirst(2)
        var text = String.UnicodeScalarView()
        while let scalar = rest.popFirst(), scalar != "\"" {
          let escaped = scalar == "\\" ? rest.popFirst() : nil
          text.append(escaped == "n" ? "\n" : escaped ?? scalar)
        }
        if name == label { return String(text) }
      }
      return nil
    }
  }

  private var byName: [Substring: [Series]] = [:]

  /// Reads the text form. Lines without a number of a plausible size are skipped.
  public init(text: String) {
    for line in text.split(separator: "\n") where !line.hasPrefix("#") {
      guard let blank = line.lastIndex(of: " "), let value = Double(line[blank...].dropFirst()),
        value.magnitude < 1e17
      else { continue }
      let name = line[..<blank].prefix { $0 != "{" }
      let labels = line[name.endIndex..<blank].dropFirst().dropLast()
      byName[name, default: []].append(Series(labels: labels, value: value))
    }
  }

  /// Series that differ in labels only are added up; nil if there is none.
  public subscript(name: String) -> Double? {
    byName[name[...]].map { $0.reduce(0) { $0 + $1.value } }
  }

  public func series(_ name: String) -> [Series] { byName[name[...]] ?? [] }

  /// The series of `apus_recent_increase`, under the names and labels of those that they come from.
  var recentIncreases: Metrics {
    var increases = Metrics(text: "")
    for each in series("apus_recent_increase") {
      let labels = "To=\"\(each["peer"] ?? "")\",le=\"\(each["bound"] ?? "")\""
      increases.byName["etcd_\(each["series"] ?? "")", default: []]
        .append(Series(labels: labels[...], value: each.value))
    }
    return increases
  }

  /// How a counter or a histogram has grown; nil if a restart has reset it.
  func increase(of metric: String, since earlier: Metrics) -> Metrics? {
    var increases = Metrics(text: "")
    for name in [metric, metric + "_bucket"] {
      let before = Dictionary(
        earlier.series(name).map { ($0.labels, $0.value) }, uniquingKeysWith: +)
      for each in series(name) {
        guard let old = before[each.labels] else { continue }
        guard each.value >= old else { return nil }
        increases.byName[name[...], default: []]
          .append(Series(labels: each.labels, value: each.value - old))
      }
    }
    return increases
  }

  /// Whether a gauge that is 0 or 1 is present and 1.
  func isSet(_ name: String) -> Bool { self[name] ?? 0 > 0 }

  /// The times that a histogram has counted, of one peer or of all its series together; nil if there is none.
  public func times(_ name: String, to peer: String? = nil) -> LatencyHistogram? {
    guard let buckets = byName["\(name)_bucket"[...]] else { return nil }
    var counts: [Double: Double] = [:]
    for bucket in buckets where peer == nil || bucket["To"] == peer {
      guard let bound = bucket["le"].flatMap({ Double($0) }), bound >= 0 else { continue }
      counts[bound, default: 0] += bucket.value
    }
    return LatencyHistogram(counts: counts)
  }
}
