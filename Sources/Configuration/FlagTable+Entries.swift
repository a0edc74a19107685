/// The rows. Order is that of `--help`.
extension FlagTable {
  private static let noDiscovery = FlagSpec.Support.refusedWithoutData(
    "there is no discovery service; name the members with --initial-cluster or --discovery-srv")
  private static let noTracing = FlagSpec.Support.refused(
    "spans are not exported; remove it, and see /metrics and the log's \"request stats\" instead")

  private static let urls = FlagSpec.Kind.urls(allowing: nil)
  private static let urlsOrNone = FlagSpec.Kind.urls(allowing: "")

  static let member: [FlagSpec] = [
    FlagSpec("name", .text, default: "default", "Human-readable name for this member."),
    FlagSpec("data-dir", .path, "Path to the data directory; '<name>.etcd' if empty."),
    FlagSpec("wal-dir", .path, "Path to a dedicated directory for the log."),
    FlagSpec(
      "snapshot-count", .unsigned, default: "10000",
      "Applied entries between two snapshots to disk."),
    FlagSpec("heartbeat-interval", .unsigned, default: "100", "Heartbeat interval, milliseconds."),
    FlagSpec("election-timeout", .unsigned, default: "1000", "Election timeout, milliseconds."),
    FlagSpec(
      "initial-election-tick-advance", .bool, default: "true",
      "Skip most of the first election's wait when starting."),
    FlagSpec(
      "listen-peer-urls", urls, default: "http://localhost:2380",
      "URLs to listen on for peer traffic."),
    FlagSpec(
      "listen-client-urls", urls, default: "http://localhost:2379",
      "URLs to listen on for client gRPC and, unless given its own URLs, HTTP."),
    FlagSpec(
      "listen-client-http-urls", urlsOrNone,
      "URLs to listen on for client HTTP only; listen-client-urls is gRPC only then."),
    FlagSpec(
      "max-snapshots", .unsigned, default: "5", "Snapshot files to keep. Deprecated.",
      support: .accepted),
    FlagSpec("max-wals", .unsigned, default: "5", "Log segments to keep; 0 keeps all."),
    FlagSpec(
      "quota-backend-bytes", .signed, default: "0",
      "Size limit of the store; 0 means 2 GiB, a negative value no limit."),
    FlagSpec(
      "space-policy", .choice(["manual", "auto"]), default: "manual",
      "Who makes room when the store nears its limit: operators, as with etcd, or the member itself."
    ),
    FlagSpec(
      "backend-bbolt-freelist-type", .text, "Free list form of etcd's own storage engine.",
      support: .accepted),
    FlagSpec(
      "backend-batch-interval", .duration, default: "0s",
      "Time between two store commits while little is written; 0 means 500ms."),
    FlagSpec(
      "backend-batch-limit", .signed, default: "0",
      "Most operations between two store commits; 0 means 10000."),
    FlagSpec("max-txn-ops", .unsigned, default: "128", "Most operations in one transaction list."),
    FlagSpec("max-request-bytes", .unsigned, default: "1572864", "Largest request, bytes."),
    FlagSpec(
      "max-concurrent-streams", .unsigned32, default: "4294967295",
      "Most concurrent streams per client connection; 0: any number."),
    FlagSpec(
      "grpc-keepalive-min-time", .duration, default: "5s",
      "Least spacing of client pings; faster clients are cut off, with 0 none."),
    FlagSpec(
      "grpc-keepalive-interval", .duration, default: "2h0m0s",
      "Spacing of pings from server to client; 0: as by default."),
    FlagSpec(
      "grpc-keepalive-timeout", .duration, default: "20s",
      "Wait for a ping's answer before closing; 0: as by default."),
    FlagSpec(
      "io-threads", .unsigned, default: "0",
      "Threads that serve clients; 0: as many as the load needs and the processors allow."),
    FlagSpec(
      "write-window-bytes", .unsigned, default: "2097152",
      "Clients' writes on their way through the log; beyond it, or an eighth of it for one of several, clients take turns."
    ),
    FlagSpec(
      "read-window", .unsigned, default: "1024",
      "Values that one connection may have asked for and not yet taken, a list counted as four; further reads wait."
    ),
    FlagSpec(
      "client-queue-bytes", .unsigned, default: "268435456",
      "Writes of one client, and reads of one connection, that may wait for their turn; more are refused."
    ),
    FlagSpec(
      "socket-reuse-port", .bool, "Set SO_REUSEPORT on listeners.",
      key: .at("socket-options.reuse-port")),
    FlagSpec(
      "socket-reuse-address", .bool, "Set SO_REUSEADDR on listeners.",
      key: .at("socket-options.reuse-address")),
    FlagSpec(
      "raft-read-timeout", .duration, default: "5s", "Read timeout of peer connections.",
      support: .accepted, key: .missing),
    FlagSpec(
      "raft-write-timeout", .duration, default: "5s", "Write timeout of peer connections.",
      support: .accepted, key: .missing),
    FlagSpec(
      "config-file", .path, "Configuration file; replaces flags and environment.", key: .missing),
    FlagSpec("version", .bool, "Print the version and exit.", key: .missing),
  ]

  static let clustering: [FlagSpec] = [
    FlagSpec(
      "initial-advertise-peer-urls", urls, default: "http://localhost:2380",
      "This member's peer URLs as told to the cluster."),
    FlagSpec(
      "initial-cluster", .text, default: "default=http://localhost:2380",
      "Members to start the cluster with: name=url,..."),
    FlagSpec(
      "initial-cluster-state", .choice(["new", "existing"]), default: "new",
      "Start a new cluster or join an existing one."),
    FlagSpec(
      "initial-cluster-token", .text, default: "etcd-cluster", "Salt of member and cluster ids."),
    FlagSpec(
      "advertise-client-urls", urls, default: "http://localhost:2379",
      "This member's client URLs as told to the cluster."),
    FlagSpec(
      "strict-reconfig-check", .bool, default: "true",
      "Refuse membership changes that would cost the quorum."),
    FlagSpec("pre-vote", .bool, default: "true", "Ask before an election whether it could be won."),
    FlagSpec(
      "auto-compaction-retention", .text, default: "0",
      "History to keep: hours, a duration, or a number of revisions; 0 turns it off."),
    FlagSpec(
      "auto-compaction-mode", .text, default: "periodic",
      "What the retention counts: 'periodic' or 'revision'."),
    FlagSpec(
      "v2-deprecation",
      .choice(["write-only", "write-only-skip-check", "write-only-drop-data", "gone"]),
      default: "write-only", "Phase of the v2 store's removal. Deprecated.", support: .accepted),

    FlagSpec(
      "discovery-endpoints", .words, "Endpoints of a discovery cluster.", support: noDiscovery,
      key: .at("discovery-config.client.endpoints")),
    FlagSpec(
      "discovery-token", .text, "Token in the discovery cluster.", support: noDiscovery,
      key: .at("discovery-config.token")),
    FlagSpec(
      "discovery-dial-timeout", .duration, default: "2s", "Discovery dial timeout.",
      support: noDiscovery, key: .at("discovery-config.client.dial-timeout")),
    FlagSpec(
      "discovery-request-timeout", .duration, default: "5s", "Discovery request timeout.",
      support: noDiscovery, key: .at("discovery-config.client.request-timeout")),
    FlagSpec(
      "discovery-keepalive-time", .duration, default: "2s", "Discovery ping spacing.",
      support: noDiscovery, key: .at("discovery-config.client.keepalive-time")),
    FlagSpec(
      "discovery-keepalive-timeout", .duration, default: "6s", "Discovery ping timeout.",
      support: noDiscovery, key: .at("discovery-config.client.keepalive-timeout")),
    FlagSpec(
      "discovery-insecure-transport", .bool, default: "true", "Discovery without TLS.",
      support: noDiscovery, key: .at("discovery-config.client.secure.insecure-transport")),
    FlagSpec(
      "discovery-insecure-skip-tls-verify", .bool, "Discovery without certificate checks.",
      support: noDiscovery, key: .at("discovery-config.client.secure.insecure-skip-tls-verify")),
    FlagSpec(
      "discovery-cert", .path, "Client certificate for discovery.", support: noDiscovery,
      key: .at("discovery-config.client.secure.cert")),
    FlagSpec(
      "discovery-key", .path, "Client key for discovery.", support: noDiscovery,
      key: .at("discovery-config.client.secure.key")),
    FlagSpec(
      "discovery-cacert", .path, "CA bundle for discovery.", support: noDiscovery,
      key: .at("discovery-config.client.secure.cacert")),
    FlagSpec(
      "discovery-user", .text, "name[:password] for discovery.", support: noDiscovery,
      key: .at("discovery-config.client.auth.username")),
    FlagSpec(
      "discovery-password", .text, "Password for discovery.", support: noDiscovery,
      key: .at("discovery-config.client.auth.password")),
    FlagSpec(
      "discovery-fallback", .choice(["exit", "proxy"]), default: "exit",
      "What to do when discovery fails.", support: .accepted, key: .missing),
    FlagSpec("discovery-srv", .text, "DNS domain to bootstrap from."),
    FlagSpec("discovery-srv-name", .text, "Suffix of the DNS service name."),
  ]

  static let security: [FlagSpec] = [
    FlagSpec(
      "cert-file", .path, "Server certificate of the client port.",
      key: .at("client-transport-security.cert-file")),
    FlagSpec(
      "key-file", .path, "Server key of the client port.",
      key: .at("client-transport-security.key-file")),
    FlagSpec(
      "client-cert-file", .path, "Certificate for dialling the client port.", support: .accepted,
      key: .at("client-transport-security.client-cert-file")),
    FlagSpec(
      "client-key-file", .path, "Key for dialling the client port.", support: .accepted,
      key: .at("client-transport-security.client-key-file")),
    FlagSpec(
      "client-cert-auth", .bool, "Require client certificates.",
      key: .at("client-transport-security.client-cert-auth")),
    FlagSpec("client-crl-file", .path, "Revocation list for client certificates.", key: .missing),
    FlagSpec(
      "client-cert-allowed-hostname", .words, "Names a client certificate must match.",
      key: .at("client-transport-security.allowed-hostname")),
    FlagSpec(
      "trusted-ca-file", .path, "CA bundle for client certificates.",
      key: .at("client-transport-security.trusted-ca-file")),
    FlagSpec(
      "auto-tls", .bool, "Serve clients with a self-signed certificate.",
      key: .at("client-transport-security.auto-tls")),
    FlagSpec(
      "peer-cert-file", .path, "Certificate of the peer port.",
      key: .at("peer-transport-security.cert-file")),
    FlagSpec(
      "peer-key-file", .path, "Key of the peer port.", key: .at("peer-transport-security.key-file")),
    FlagSpec(
      "peer-client-cert-file", .path, "Certificate for dialling peers.",
      key: .at("peer-transport-security.client-cert-file")),
    FlagSpec(
      "peer-client-key-file", .path, "Key for dialling peers.",
      key: .at("peer-transport-security.client-key-file")),
    FlagSpec(
      "peer-client-cert-auth", .bool, "Require peer certificates.",
      key: .at("peer-transport-security.client-cert-auth")),
    FlagSpec(
      "peer-trusted-ca-file", .path, "CA bundle for peer certificates.",
      key: .at("peer-transport-security.trusted-ca-file")),
    FlagSpec(
      "peer-auto-tls", .bool, "Serve peers with a self-signed certificate.",
      key: .at("peer-transport-security.auto-tls")),
    FlagSpec("peer-crl-file", .path, "Revocation list for peer certificates.", key: .missing),
    FlagSpec(
      "peer-cert-allowed-cn", .words, "Common names allowed for peers.",
      key: .at("peer-transport-security.allowed-cn")),
    FlagSpec(
      "peer-cert-allowed-hostname", .words, "Names allowed for peers.",
      key: .at("peer-transport-security.allowed-hostname")),
    FlagSpec(
      "peer-skip-client-san-verification", .bool,
      "Do not compare a peer's address with its certificate.",
      key: .at("peer-transport-security.skip-client-san-verification")),
    FlagSpec(
      "self-signed-cert-validity", .unsigned, default: "1",
      "Life of self-signed certificates, years."),
    FlagSpec("cipher-suites", .words, "TLS 1.2 cipher suites."),
    FlagSpec("tls-min-version", .text, default: "TLS1.2", "Lowest TLS version."),
    FlagSpec("tls-max-version", .text, "Highest TLS version; empty means the newest."),
    FlagSpec(
      "cors", .urls(allowing: "*"), default: "*", "Origins allowed to call the HTTP endpoints."),
    FlagSpec("host-whitelist", .words, default: "*", "Host names accepted over plain HTTP."),
  ]

  static let auth: [FlagSpec] = [
    FlagSpec("auth-token", .text, default: "simple", "Token form: 'simple' or 'jwt,...'."),
    FlagSpec("bcrypt-cost", .unsigned, default: "10", "Cost of password hashes, 4 to 31."),
    FlagSpec("auth-token-ttl", .unsigned, default: "300", "Idle life of a simple token, seconds."),
  ]

  static let monitoring: [FlagSpec] = [
    FlagSpec("enable-pprof", .bool, "Serve runtime profiles over HTTP."),
    FlagSpec("metrics", .text, default: "basic", "'extensive' adds RPC latency histograms."),
    FlagSpec(
      "listen-metrics-urls", urlsOrNone, "URLs to serve /metrics, /health, /livez and /readyz on."),
  ]

  static let logging: [FlagSpec] = [
    FlagSpec("logger", .text, default: "zap", "Log form; only 'zap' is left."),
    FlagSpec(
      "log-outputs", .words, default: "default",
      "'default', 'stderr', 'stdout', 'systemd/journal' or file paths, comma separated."),
    FlagSpec(
      "log-level", .text, default: "info", "debug, info, warn, error, dpanic, panic or fatal."),
    FlagSpec("log-format", .text, default: "json", "'json' or 'console'."),
    FlagSpec("enable-log-rotation", .bool, "Rotate the one log file."),
    FlagSpec(
      "log-rotation-config-json", .text,
      default:
        #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
      "Rotation limits: MB, days, files."),
    FlagSpec(
      "warning-apply-duration", .duration, default: "100ms", "Log applies that take longer."),
    FlagSpec(
      "warning-unary-request-duration", .duration, default: "300ms",
      "Log unary requests that take longer."),
  ]

  static let tracing: [FlagSpec] = [
    FlagSpec("enable-distributed-tracing", .bool, "Export spans.", support: noTracing),
    FlagSpec(
      "distributed-tracing-address", .text, default: "localhost:4317", "Span collector.",
      support: .accepted),
    FlagSpec(
      "distributed-tracing-service-name", .text, default: "etcd", "Service name in spans.",
      support: .accepted),
    FlagSpec("distributed-tracing-instance-id", .text, "Instance id in spans.", support: .accepted),
    FlagSpec(
      "distributed-tracing-sampling-rate", .signed, default: "0", "Samples per million.",
      support: .accepted),
  ]

  static let features: [FlagSpec] = [
    FlagSpec("enable-grpc-gateway", .bool, default: "true", "Serve the JSON form of the API."),
    FlagSpec(
      "enable-ui", .bool, default: "true",
      "Serve a page for operators at /ui on the client port; needs the JSON form of the API."),
    FlagSpec(
      "corrupt-check-time", .duration, default: "0s",
      "Period at which the leader compares all members' data; 0 turns it off."),
    FlagSpec(
      "compact-hash-check-time", .duration, default: "1m0s",
      "Period of compaction hash checks; needs the feature gate CompactHashCheck."),
    FlagSpec(
      "compaction-batch-limit", .signed, default: "0",
      "Revisions removed per compaction step; 0 means 1000."),
    FlagSpec(
      "compaction-sleep-interval", .duration, default: "0s",
      "Pause between compaction steps; 0 means 10ms."),
    FlagSpec(
      "watch-progress-notify-interval", .duration, default: "0s",
      "Period of watch progress notifications; 0 means 10m."),
    FlagSpec(
      "downgrade-check-time", .duration, default: "5s", "Period of downgrade checks.",
      support: .accepted),
    FlagSpec("memory-mlock", .bool, "Lock this process's pages in memory."),
    FlagSpec(
      "bootstrap-defrag-threshold-megabytes", .unsigned, default: "0",
      "Defragment at start if that much can be freed."),
    FlagSpec("max-learners", .signed, default: "1", "Most learner members in the cluster."),
    FlagSpec(
      "snapshot-catchup-entries", .unsigned, default: "5000",
      "Entries kept for slow followers after a snapshot."),
    FlagSpec("feature-gates", .gates, "Feature gates: Name=true,..."),
  ]

  static let unsafe: [FlagSpec] = [
    FlagSpec("force-new-cluster", .bool, "Make a cluster of this member alone."),
    FlagSpec("unsafe-no-fsync", .bool, "Never wait for the disk. Loses data."),
  ]
}
