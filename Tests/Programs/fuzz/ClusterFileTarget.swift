import ApusBase
import ApusConfiguration

/// The launcher's cluster.conf, as it is parsed, turned into flags and edited.
struct ClusterFileTarget: FuzzTarget {
  static let name = "cluster-conf"
  static let cost: UInt64 = 10

  static var corpus: [Bytes] {
    [
      """
      # A comment
      data-dir: data
      restart: on-failure
      tls: auto
      defaults:
        heartbeat-interval: 100
        quota-backend-bytes: 1.5GiB
        backup-retention: 30d
      members:
        - name: m1
          client-url: http://127.0.0.1:2379
          peer-url: http://127.0.0.1:2380
          log-outputs: [stderr, "a b"]
        - name: m2
          client-url: http://[::1]:22379
          peer-url: http://localhost:22380
      """,
      "data-dir: &d /data\r\ndefaults: {initial-cluster-token: *d}\r\n"
        + "members: [{name: m1, client-url: 'http://127.0.0.1:1', peer-url: 'http://127.0.0.1:2'}]",
    ].map { Bytes($0.utf8) }
  }

  mutating func read(_ input: Bytes, _ random: inout SeededGenerator) {
    let text = String(decoding: input, as: UTF8.self)
    if let file = ClusterFileParser.parse(text, path: "cluster.conf").file {
      for member in file.members { _ = file.arguments(for: member) }
    }
    _ = try? ClusterFileEditor.removing("m1", from: text)
    _ = try? ClusterFileEditor.adding(
      "m3", clientURL: "http://127.0.0.1:3", peerURL: "http://127.0.0.1:4", to: text)
  }
}
