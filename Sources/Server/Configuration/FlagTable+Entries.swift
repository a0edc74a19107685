import ApusScheduling

/// The rows. Order is that of `--help`.
extension FlagTable {
  private static let urls = FlagSpec.Kind.urls(allowing: nil)
  private static let urlsOrNone = FlagSpec.Kind.urls(allowing: "")

  static let member: [FlagSpec] = [
    FlagSpec("name", .text, default: "default", "The name that identifies this member in lists."),
    FlagSpec("data-dir", .path, "Where the member keeps its data. Defaults to 'NAME.etcd'."),
    FlagSpec("wal-dir", .path, "Path to a dedicated directory for the WAL (write-ahead log)."),
    FlagSpec(
      "snapshot-count", .unsigned, default: "10000",
      "Number of applied Raft entries between snapshots to disk."),
    FlagSpec(
      "heartbeat-interval", .count(of: .milliseconds(1)), default: "100",
      "Heartbeat interval in milliseconds."),
    FlagSpec(
      "election-timeout", .count(of: .milliseconds(1)), default: "1000",
      "Election timeout in milliseconds."),
    FlagSpec(
      "initial-election-tick-advance", .bool, default: "true",
      "Skip most of the election timeout at startup, so that a leader is elected sooner."),
    FlagSpec(
      "listen-peer-urls", urls, default: "http://localhost:2380",
      "URLs on which this member accepts connections from other members."),
    FlagSpec(
      "listen-client-urls", urls, default: "http://localhost:2379",
      "URLs to listen on for client gRPC traffic, and for HTTP unless --listen-client-http-urls "
        + "is set."),
    FlagSpec(
      "listen-client-http-urls", urlsOrNone,
      "URLs to listen on for client HTTP traffic only. If set, --listen-client-urls serves only "
        + "gRPC."),
    FlagSpec(
      "max-snapshots", .unsigned, default: "5",
      "Maximum number of snapshot files to keep. Deprecated.",
      support: .accepted),
    FlagSpec(
      "max-wals", .unsigned, default: "5",
      "Number of WAL segments to keep. 0 keeps all. A leader temporarily keeps more while a "
        + "follower catches up."),
    FlagSpec(
      "quota-backend-bytes", .signedSize, default: "0",
      "Space quota of the database in bytes. 0 means 2 GiB; a negative value disables the quota."),
    FlagSpec(
      "space-policy", .choice(["manual", "auto"]), default: "manual",
      "How space is reclaimed near the quota. 'manual': the operator compacts and disarms the "
        + "alarm, as in etcd. 'auto': the member does both automatically."
    ),
    FlagSpec(
      "share-wal-files", .bool, default: "true",
      "Write large values only once, by hard-linking WAL segments and received snapshots into the "
        + "store. Applies only on ext4, XFS, btrfs, tmpfs and overlayfs."),
    FlagSpec(
      "backend-bbolt-freelist-type", .text, "Freelist type of bbolt, etcd's storage engine.",
      support: .accepted),
    FlagSpec(
      "backend-batch-interval", .duration, default: "0s",
      "Interval between database commits under light write load. 0 means 2s."),
    FlagSpec(
      "backend-batch-limit", .signed, default: "0",
      "Maximum number of operations between database commits. 0 means 10000."),
    FlagSpec(
      "max-txn-ops", .unsigned, default: "128",
      "Maximum number of operations in each list (compare, success, failure) of a transaction."),
    FlagSpec(
      "max-request-bytes", .size, default: "1572864",
      "Maximum size of a client request in bytes."),
    FlagSpec(
      "max-concurrent-streams", .unsigned32, default: "4294967295",
      "Maximum number of concurrent streams per client connection. 0 means no limit."),
    FlagSpec(
      "grpc-keepalive-min-time", .duration, default: "5s",
      "Minimum interval between client pings. Clients that ping more often are disconnected. 0 "
        + "disables the check."),
    FlagSpec(
      "grpc-keepalive-interval", .duration, default: "2h0m0s",
      "Interval between keepalive pings from the server to a client. 0 means the default."),
    FlagSpec(
      "grpc-keepalive-timeout", .duration, default: "20s",
      "Time to wait for a ping response before closing the connection. 0 means the default."),
    FlagSpec(
      "io-threads", .unsigned, default: "0",
      "Number of threads that serve clients. 0 takes half of the CPUs, and at most 7."),
    FlagSpec(
      "write-window-bytes", .size, default: "0",
      "Maximum bytes of client writes that are proposed but not yet applied. Further writes are "
        + "queued per client and admitted round-robin (backpressure). 0 means 2 MiB plus what the "
        + "round trip between members requires."
    ),
    FlagSpec(
      "memory-budget", .size, default: "0",
      "Bytes of memory for clients' requests and responses. 0 means a quarter of the cgroup's "
        + "memory limit, or of the machine's memory. Uploads in progress may take as much again."
    ),
    FlagSpec(
      "read-window", .unsigned, default: "\(Limits.readWindow)",
      "Maximum number of values that one connection has requested but not yet received. A range "
        + "request counts as four. Further reads are queued (flow control)."
    ),
    FlagSpec(
      "client-queue-bytes", .size, default: "\(Limits.clientQueueBytes)",
      "Maximum bytes of queued writes per client, and of queued reads per connection. Further "
        + "requests are rejected with 'too many requests'."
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
      "config-file", .path,
      "Path to a configuration file, which replaces all other flags and their variables.",
      key: .missing),
    FlagSpec("version", .bool, "Show which release this is, without starting.", key: .missing),
  ]

  static let clustering: [FlagSpec] = [
    FlagSpec(
      "initial-advertise-peer-urls", urls, default: "http://localhost:2380",
      "Peer URLs of this member to advertise to the rest of the cluster."),
    FlagSpec(
      "initial-cluster", .text, default: "default=http://localhost:2380",
      "Initial members of the cluster, as name=url,..."),
    FlagSpec(
      "initial-cluster-state", .choice(["new", "existing"]), default: "new",
      "Start a new cluster or join an existing one."),
    FlagSpec(
      "initial-cluster-token", .text, default: "etcd-cluster",
      "Token from which the cluster ID and member IDs are derived. Use a unique one per cluster."),
    FlagSpec(
      "advertise-client-urls", urls, default: "http://localhost:2379",
      "Client URLs of this member to advertise to the rest of the cluster."),
    FlagSpec(
      "strict-reconfig-check", .bool, default: "true",
      "Reject membership changes that would cause a loss of quorum."),
    FlagSpec(
      "pre-vote", .bool, default: "true",
      "Use Raft pre-vote: a member starts an election only if it could win it."),
    FlagSpec(
      "fast-failover", .bool, default: "true",
      "Elect a new leader without waiting for the election timeout if the leader has closed its "
        + "connections and refuses new ones. Needs --pre-vote."),
    FlagSpec(
      "leader-handover", .bool, default: "true",
      "Hand the leadership over if another member would commit much faster, or if only this "
        + "member's disk hangs or is full."),
    FlagSpec(
      "auto-compaction-retention", .text, default: "0",
      "History that auto compaction keeps: hours, a duration, or a number of revisions. 0 "
        + "disables auto compaction."),
    FlagSpec(
      "auto-compaction-mode", .text, default: "periodic",
      "How to interpret --auto-compaction-retention: 'periodic' (time) or 'revision' (count)."),
    FlagSpec(
      "v2-deprecation",
      .choice(["write-only", "write-only-skip-check", "write-only-drop-data", "gone"]),
      default: "write-only", "Deprecation stage of the v2 store. Deprecated.", support: .accepted),

    FlagSpec(
      "discovery-endpoints", .words, "Client URLs of the registry for v3 discovery.",
      key: .at("discovery-config.client.endpoints")),
    FlagSpec(
      "discovery-token", .text, "The name of the new cluster in the registry.",
      key: .at("discovery-config.token")),
    FlagSpec(
      "discovery-dial-timeout", .duration, default: "2s",
      "Timeout of a connection to the registry.",
      key: .at("discovery-config.client.dial-timeout")),
    FlagSpec(
      "discovery-request-timeout", .duration, default: "5s",
      "Timeout of a request to the registry.",
      key: .at("discovery-config.client.request-timeout")),
    FlagSpec(
      "discovery-keepalive-time", .duration, default: "2s",
      "Interval of pings to the registry. A value below 10s counts as 10s.", support: .partial,
      key: .at("discovery-config.client.keepalive-time")),
    FlagSpec(
      "discovery-keepalive-timeout", .duration, default: "6s", "Timeout of a ping to the registry.",
      key: .at("discovery-config.client.keepalive-timeout")),
    FlagSpec(
      "discovery-insecure-transport", .bool, default: "true",
      "Connect without TLS to endpoints of the registry that have no scheme.",
      key: .at("discovery-config.client.secure.insecure-transport")),
    FlagSpec(
      "discovery-insecure-skip-tls-verify", .bool,
      "Do not verify the certificate of the registry.",
      key: .at("discovery-config.client.secure.insecure-skip-tls-verify")),
    FlagSpec(
      "discovery-cert", .path, "Client certificate for discovery.",
      key: .at("discovery-config.client.secure.cert")),
    FlagSpec(
      "discovery-key", .path, "Client key for discovery.",
      key: .at("discovery-config.client.secure.key")),
    FlagSpec(
      "discovery-cacert", .path, "CA bundle for discovery.",
      key: .at("discovery-config.client.secure.cacert")),
    FlagSpec(
      "discovery-user", .text, "User for discovery, as name[:password].",
      key: .at("discovery-config.client.auth.username")),
    FlagSpec(
      "discovery-password", .text, "Password for discovery.",
      key: .at("discovery-config.client.auth.password")),
    FlagSpec(
      "discovery-fallback", .choice(["exit", "proxy"]), default: "exit",
      "What to do when discovery fails.", support: .accepted, key: .missing),
    FlagSpec(
      "discovery-srv", .text, "DNS domain whose SRV records are used to bootstrap the cluster."),
    FlagSpec("discovery-srv-name", .text, "Suffix of the DNS SRV service name."),
  ]

  static let security: [FlagSpec] = [
    FlagSpec(
      "cert-file", .path, "Server certificate of the client port.",
      key: .at("client-transport-security.cert-file")),
    FlagSpec(
      "key-file", .path, "Server key of the client port.",
      key: .at("client-transport-security.key-file")),
    FlagSpec(
      "client-cert-file", .path, "Client certificate for connections to the client port.",
      support: .accepted,
      key: .at("client-transport-security.client-cert-file")),
    FlagSpec(
      "client-key-file", .path, "Client key for connections to the client port.",
      support: .accepted,
      key: .at("client-transport-security.client-key-file")),
    FlagSpec(
      "client-cert-auth", .bool, "Require client certificates.",
      key: .at("client-transport-security.client-cert-auth")),
    FlagSpec(
      "client-cert-user", .choice(CertificateUser.allCases.map(\.rawValue)), default: "cn",
      "Name in a client certificate that is its user: 'cn' (the common name), 'uri' (its only "
        + "URI, such as a SPIFFE ID) or 'dns' (its first DNS name)."),
    FlagSpec(
      "client-crl-file", .path, "Certificate revocation list (CRL) for client certificates."),
    FlagSpec(
      "client-cert-allowed-hostname", .words,
      "Host names, one of which a client certificate must match.",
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
      "peer-client-cert-file", .path, "Client certificate for outgoing peer connections.",
      key: .at("peer-transport-security.client-cert-file")),
    FlagSpec(
      "peer-client-key-file", .path, "Client key for outgoing peer connections.",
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
    FlagSpec(
      "peer-crl-file", .path, "Certificate revocation list (CRL) for peer certificates."),
    FlagSpec(
      "peer-cert-allowed-cn", .words, "Common names (CN) allowed in peer certificates.",
      key: .at("peer-transport-security.allowed-cn")),
    FlagSpec(
      "peer-cert-allowed-hostname", .words,
      "Host names, one of which a peer certificate must match.",
      key: .at("peer-transport-security.allowed-hostname")),
    FlagSpec(
      "peer-skip-client-san-verification", .bool,
      "Do not verify a connecting peer's address against the SANs of its certificate.",
      key: .at("peer-transport-security.skip-client-san-verification")),
    FlagSpec(
      "self-signed-cert-validity", .unsigned, default: "1",
      "Validity period of self-signed certificates in years."),
    FlagSpec("cipher-suites", .words, "Comma-separated list of allowed TLS 1.2 cipher suites."),
    FlagSpec("tls-min-version", .text, default: "TLS1.2", "Minimum TLS version."),
    FlagSpec(
      "tls-max-version", .text, "Maximum TLS version. Empty means the newest supported version."),
    FlagSpec(
      "cors", .urls(allowing: "*"),
      "Other origins whose web pages may call the HTTP endpoints (CORS), or * for all."),
    FlagSpec("host-whitelist", .words, default: "*", "Host names accepted over plain HTTP."),
  ]

  static let auth: [FlagSpec] = [
    FlagSpec(
      "auth-token", .text, default: "simple", "Type of authentication token: 'simple' or 'jwt,...'."
    ),
    FlagSpec(
      "bcrypt-cost", .unsigned, default: "10",
      "bcrypt cost factor for password hashes, from 4 to 31."),
    FlagSpec(
      "auth-token-ttl", .count(of: .seconds(1)), default: "300",
      "Time in seconds after which an unused simple token expires."),
    FlagSpec(
      "auth-legacy-calls", .words,
      "Calls to allow as older etcd releases do: 'member-list', 'status' and 'lease-keepalive' "
        + "without a login, and 'compact' for users without the root role."),
    FlagSpec(
      "auth-file", .path,
      "YAML file with users and roles. At each start, the member applies it and enables "
        + "authentication before it serves clients."),
  ]

  static let monitoring: [FlagSpec] = [
    FlagSpec(
      "enable-pprof", .bool, "Serve CPU and memory profiles under /debug/pprof, without a login.",
      support: .partial),
    FlagSpec(
      "metrics", .text, default: "basic",
      "Level of detail of the metrics. 'extensive' adds RPC latency histograms."),
    FlagSpec(
      "metrics-hide-prefixes", .bool,
      "Keep the prefixes of quotas out of /metrics, which needs no login."),
    FlagSpec(
      "listen-metrics-urls", urlsOrNone, "URLs to serve /metrics, /health, /livez and /readyz on."),
  ]

  static let logging: [FlagSpec] = [
    FlagSpec("logger", .text, default: "zap", "Logger to use. Only 'zap' is supported."),
    FlagSpec(
      "log-outputs", .words, default: "default",
      "Comma-separated log targets: 'default', 'stderr', 'stdout', 'systemd/journal' or file "
        + "paths."),
    FlagSpec(
      "log-level", .text, default: "info",
      "Log level: debug, info, warn, error, dpanic, panic or fatal."),
    FlagSpec("log-format", .text, default: "json", "Log format: 'json' or 'console'."),
    FlagSpec(
      "enable-log-rotation", .bool, "Rotate the log file. --log-outputs must name exactly one file."
    ),
    FlagSpec(
      "log-rotation-config-json", .text,
      default:
        #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
      "Log rotation settings as JSON: maxsize in MB, maxage in days, maxbackups in files."),
    FlagSpec(
      "warning-apply-duration", .duration, default: "100ms",
      "Log a warning if applying a request takes longer than this."),
    FlagSpec(
      "warning-unary-request-duration", .duration, default: "300ms",
      "Log a warning if a unary request takes longer than this."),
  ]

  static let features: [FlagSpec] = [
    FlagSpec(
      "enable-grpc-gateway", .bool, default: "true",
      "Serve the gRPC gateway, the JSON API under /v3/."),
    FlagSpec(
      "enable-ui", .bool, default: "true",
      "Serve the web UI at /ui on the client port. Requires the gRPC gateway."),
    FlagSpec(
      "corrupt-check-time", .duration, default: "0s",
      "Interval at which the leader checks all members' data for corruption. 0 disables the "
        + "check."),
    FlagSpec(
      "compact-hash-check-time", .duration, default: "1m0s",
      "Interval between compaction hash checks. Requires the feature gate CompactHashCheck."),
    FlagSpec(
      "compaction-batch-limit", .signed, default: "0",
      "Maximum number of revisions removed in one compaction batch. 0 means 1000."),
    FlagSpec(
      "compaction-sleep-interval", .duration, default: "0s",
      "Pause between compaction batches. 0 means 10ms if --compaction-batch-limit is set, and "
        + "otherwise no pause."),
    FlagSpec(
      "watch-progress-notify-interval", .duration, default: "0s",
      "Interval between watch progress notifications. 0 means 10m."),
    FlagSpec(
      "downgrade-check-time", .duration, default: "5s", "Interval between downgrade checks.",
      support: .accepted),
    FlagSpec("memory-mlock", .bool, "Lock the pages of the process in memory (mlock)."),
    FlagSpec(
      "bootstrap-defrag-threshold-megabytes", .unsigned, default: "0",
      "Defragment at startup if at least this many megabytes can be freed. 0 disables it."),
    FlagSpec("max-learners", .signed, default: "1", "Maximum number of learners in the cluster."),
    FlagSpec(
      "snapshot-catchup-entries", .unsigned, default: "5000",
      "Number of Raft entries kept in memory after a snapshot for slow followers. Unless this "
        + "flag is set, older entries are read from the WAL. If it is set, a follower that needs "
        + "older entries receives a snapshot."),
    FlagSpec("feature-gates", .gates, "Feature gates to enable or disable, as Name=true,..."),
  ]

  static let unsafe: [FlagSpec] = [
    FlagSpec(
      "force-new-cluster", .bool,
      "Force a new cluster with this member as its only member, keeping its data. If the flag "
        + "stays set, later starts ignore it while a peer responds or is in --initial-cluster."),
    FlagSpec(
      "force-new-cluster-bump-amount", .unsigned, default: "0",
      "With --force-new-cluster, raise the revision by this number and compact the history, so "
        + "that the revisions of lost writes are not used again. A mere restart does not repeat it."
    ),
    FlagSpec(
      "unsafe-no-fsync", .bool,
      "Disable fsync. Unsafe: a crash of the machine loses acknowledged writes."),
    FlagSpec(
      "unsafe-sync-delay", .duration, default: "0s",
      "Add this time to each fsync of new WAL entries, to rehearse a slow disk.",
      unitlessMinimum: .milliseconds(1)),
  ]
}
