import ApusBase
import ApusConfiguration
import Glibc

/// A temporary folder with a cluster.conf whose members are on free ports of the loopback.
struct TemporaryCluster {
  static let endpointsVariable = "ETCDCTL_ENDPOINTS"

  let folder: String
  let file: ClusterFile
  private let claims: [PortClaim]

  /// Flags with these prefixes would reach the files, ports or backup of the original cluster.
  private static let omitted = [
    "wal-dir", "backup-", "audit-log", "log-output", "enable-log-rotation", "listen-", "discovery",
    "force-new-cluster",
  ]

  /// - Parameters:
  ///   - model: supplies the names and settings; nil gives `count` members with defaults.
  ///   - firstPort: the first member's client port; nil takes a free one.
  init(like model: ClusterFile?, count: Int, firstPort: UInt16?) throws {
    var (claims, fixedPort) = ([PortClaim](), firstPort)
    let taken = (model?.ports ?? []).union(firstPort.map { [$0] } ?? [])
    func address(like url: EtcdURL?) throws -> String {
      // The user's certificates may be valid only for this name.
      let host = url.map(\.host).flatMap { Self.isLoopback($0) ? $0 : nil } ?? "127.0.0.1"
      let claim = try fixedPort.map(PortClaim.init) ?? PortClaim.free(on: host, except: taken)
      let port = fixedPort.take() ?? claim?.port ?? 0
      let address = EtcdURL(scheme: url?.scheme ?? .http, host: host, port: port)
      guard let claim, port != firstPort || !Preflight.isInUse(address) else {
        throw failure("port \(port) is in use; stop what listens there, or choose another --port")
      }
      claims.append(claim)
      return address.description
    }
    var lines = ["network: relayed"]
    if let model { lines.append("restart: \(model.restart.rawValue)") }
    if model?.certificateDirectory != nil { lines.append("tls: auto") }
    // Members that are added later need the defaults too.
    let defaults = (model?.members.first?.flags ?? []).filter { flag in
      model?.members.allSatisfy { $0.flags.contains(flag) } == true
    }
    lines += ["defaults:"] + Self.lines(of: defaults) + ["members:"]
    for name in model?.memberNames ?? (1...count).map({ "m\($0)" }) {
      let plan = model?.members.first { $0.name == name }
      lines += [
        "  - name: \"\(name)\"", "    client-url: \(try address(like: plan?.clientURL))",
        "    peer-url: \(try address(like: plan?.peerURL))",
      ]
      guard let plan else { continue }
      lines += Self.lines(of: plan.flags.filter { !defaults.contains($0) })
      if !plan.value(of: "listen-metrics-urls").isEmpty {
        lines.append("    listen-metrics-urls: \(try address(like: nil))")
      }
    }
    self.claims = claims
    folder = try Files.makeTemporaryDirectory("apus-run")
    lines.insert("data-dir: " + JSONValue.string(folder).compactText, at: 0)
    let path = Path.join(folder, "cluster.conf")
    try WholeFile.replace(path, with: lines.joined(separator: "\n") + "\n", syncs: false)
    // The packages install this program as `apus-launcher`. Without links, only that name works.
    try? FileSystem.makeSymbolicLink(Path.join(folder, "launcher"), to: Files.program)
    file = try ClusterFileLoader.load(path)
  }

  private static func isLoopback(_ host: String) -> Bool {
    ["localhost", "::1"].contains(host) || host.hasPrefix("127.")
  }

  private static func lines(of flags: [MemberFlag]) -> [String] {
    // Flags without a line come from `tls: auto`, which sets them again.
    flags.filter { $0.line > 0 && !omitted.contains(where: $0.name.hasPrefix) }
      .map { "    \($0.name): \(JSONValue.string($0.value).compactText)" }
  }

  /// Points the processes that this one starts at this cluster, and away from any other.
  func enterEnvironment(endpointsVariable: String) {
    let inherited = ProcessEnvironment.variables
    var foreign =
      Self.omitted.map { FlagTable.environmentName(of: $0) } + [
        "ETCDCTL_DISCOVERY_SRV", Self.endpointsVariable,
      ]
    var own = [
      ClusterOption.variable: file.path,
      // At the end, because /usr/bin in front would hide a virtual environment.
      "PATH": (inherited["PATH"] ?? "/usr/bin:/bin") + ":\(Files.programDirectory):\(folder)",
    ]
    own[endpointsVariable] = file.clientEndpoints
    for flag in file.clientCertificates?.flags ?? [] {
      own["ETCDCTL_" + flag.name.uppercased()] = flag.value
    }
    if !file.members.contains(where: \.clientURL.usesTLS) {
      foreign += ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"]
    }
    for name in inherited.keys where foreign.contains(where: name.hasPrefix) { unsetenv(name) }
    for (name, value) in own { setenv(name, value, 1) }
  }

  /// The data always goes, because its preallocated WALs would soon fill the disk.
  func remove(keepingLogs: Bool) throws(SystemCallError) {
    guard keepingLogs else { return try Directory.removeAll(folder) }
    for name in try Directory.names(folder) where !name.contains(".log") {
      try Directory.removeAll(Path.join(folder, name))
    }
  }
}
