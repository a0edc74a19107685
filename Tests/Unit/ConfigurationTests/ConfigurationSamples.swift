/// Settings in the forms in which distributions, charts and tools write them, by what their documentation says.
enum ConfigurationSamples {
  /// All keys of the sample that comes with etcd.
  static let etcdSample = """
    name: 'default'
    data-dir:
    wal-dir:
    snapshot-count: 10000
    heartbeat-interval: 100
    election-timeout: 1000
    quota-backend-bytes: 0
    listen-peer-urls: http://localhost:2380
    listen-client-urls: http://localhost:2379
    max-snapshots: 5
    max-wals: 5
    cors:
    initial-advertise-peer-urls: http://localhost:2380
    advertise-client-urls: http://localhost:2379
    discovery:
    discovery-fallback: 'proxy'
    discovery-proxy:
    discovery-srv:
    initial-cluster:
    initial-cluster-token: 'etcd-cluster'
    initial-cluster-state: 'new'
    strict-reconfig-check: false
    enable-pprof: true
    proxy: 'off'
    proxy-failure-wait: 5000
    proxy-refresh-interval: 30000
    proxy-dial-timeout: 1000
    proxy-write-timeout: 5000
    proxy-read-timeout: 0
    client-transport-security:
      cert-file:
      key-file:
      client-cert-auth: false
      trusted-ca-file:
      auto-tls: false
    peer-transport-security:
      cert-file:
      key-file:
      client-cert-auth: false
      trusted-ca-file:
      auto-tls: false
      allowed-cn:
      allowed-hostname:
    self-signed-cert-validity: 1
    log-level: debug
    logger: zap
    log-outputs: [stderr]
    force-new-cluster: false
    auto-compaction-mode: periodic
    auto-compaction-retention: "1"
    cipher-suites: [
      TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
      TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
    ]
    tls-min-version: 'TLS1.2'
    tls-max-version: 'TLS1.3'
    """

  /// K3s and RKE2 hand their settings over in a file: sorted keys, durations as numbers.
  static let k3s = """
    advertise-client-urls: https://10.0.0.11:2379
    client-transport-security:
      cert-file: /var/lib/rancher/k3s/server/tls/etcd/server-client.crt
      client-cert-auth: true
      key-file: /var/lib/rancher/k3s/server/tls/etcd/server-client.key
      trusted-ca-file: /var/lib/rancher/k3s/server/tls/etcd/server-ca.crt
    data-dir: /var/lib/rancher/k3s/server/db/etcd
    election-timeout: 5000
    experimental-initial-corrupt-check: true
    experimental-watch-progress-notify-interval: 5000000000
    heartbeat-interval: 500
    initial-advertise-peer-urls: https://10.0.0.11:2380
    initial-cluster: server-1-5a3c=https://10.0.0.11:2380
    initial-cluster-state: new
    listen-client-http-urls: https://127.0.0.1:2382
    listen-client-urls: https://127.0.0.1:2379,https://10.0.0.11:2379
    listen-metrics-urls: http://127.0.0.1:2381
    listen-peer-urls: https://127.0.0.1:2380,https://10.0.0.11:2380
    log-outputs:
    - stderr
    logger: zap
    name: server-1-5a3c
    peer-transport-security:
      cert-file: /var/lib/rancher/k3s/server/tls/etcd/peer-server-client.crt
      client-cert-auth: true
      key-file: /var/lib/rancher/k3s/server/tls/etcd/peer-server-client.key
      trusted-ca-file: /var/lib/rancher/k3s/server/tls/etcd/peer-ca.crt
    snapshot-count: 10000
    """

  /// Helm holds numbers as floating ones.
  static let helm = """
    name: etcd-0
    data-dir: /var/lib/etcd
    quota-backend-bytes: 8.589934592e+09
    max-request-bytes: 1.048576e+07
    snapshot-count: 1e+04
    grpc-keepalive-interval: 1e+10
    max-concurrent-streams: 4.294967295e+09
    """

  /// The command of kubeadm's static pod, up to Kubernetes 1.33.
  static let kubeadm = [
    "--advertise-client-urls=https://10.0.0.11:2379",
    "--cert-file=/etc/kubernetes/pki/etcd/server.crt", "--client-cert-auth=true",
    "--data-dir=/var/lib/etcd", "--experimental-initial-corrupt-check=true",
    "--experimental-watch-progress-notify-interval=5s",
    "--initial-advertise-peer-urls=https://10.0.0.11:2380",
    "--initial-cluster=cp-1=https://10.0.0.11:2380",
    "--key-file=/etc/kubernetes/pki/etcd/server.key",
    "--listen-client-urls=https://127.0.0.1:2379,https://10.0.0.11:2379",
    "--listen-metrics-urls=http://127.0.0.1:2381", "--listen-peer-urls=https://10.0.0.11:2380",
    "--name=cp-1", "--peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt",
    "--peer-client-cert-auth=true", "--peer-key-file=/etc/kubernetes/pki/etcd/peer.key",
    "--peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt", "--snapshot-count=10000",
    "--trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt",
  ]

  /// The same from Kubernetes 1.34 on, with etcd 3.6.
  static let kubeadmOfToday =
    kubeadm.filter { !$0.hasPrefix("--experimental") } + [
      "--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s",
    ]

  /// The environment file of kubespray's unit.
  static let kubespray = [
    "ETCD_DATA_DIR": "/var/lib/etcd", "ETCD_ADVERTISE_CLIENT_URLS": "https://10.0.0.11:2379",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS": "https://10.0.0.11:2380",
    "ETCD_INITIAL_CLUSTER_STATE": "existing", "ETCD_METRICS": "basic",
    "ETCD_LISTEN_CLIENT_URLS": "https://10.0.0.11:2379,https://127.0.0.1:2379",
    "ETCD_ELECTION_TIMEOUT": "5000", "ETCD_HEARTBEAT_INTERVAL": "250",
    "ETCD_INITIAL_CLUSTER_TOKEN": "k8s_etcd", "ETCD_LISTEN_PEER_URLS": "https://10.0.0.11:2380",
    "ETCD_NAME": "etcd1", "ETCD_PROXY": "off",
    "ETCD_INITIAL_CLUSTER": "etcd1=https://10.0.0.11:2380",
    "ETCD_AUTO_COMPACTION_RETENTION": "8", "ETCD_SNAPSHOT_COUNT": "10000", "ETCD_ENABLE_V2": "true",
    "ETCD_TRUSTED_CA_FILE": "/etc/ssl/etcd/ssl/ca.pem",
    "ETCD_CERT_FILE": "/etc/ssl/etcd/ssl/member-node1.pem",
    "ETCD_KEY_FILE": "/etc/ssl/etcd/ssl/member-node1-key.pem", "ETCD_CLIENT_CERT_AUTH": "true",
    "ETCD_PEER_TRUSTED_CA_FILE": "/etc/ssl/etcd/ssl/ca.pem",
    "ETCD_PEER_CERT_FILE": "/etc/ssl/etcd/ssl/member-node1.pem",
    "ETCD_PEER_KEY_FILE": "/etc/ssl/etcd/ssl/member-node1-key.pem",
    "ETCD_PEER_CLIENT_CERT_AUTH": "True", "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK": "True",
    "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL": "5s",
  ]

  /// Debian's `/etc/default/etcd`, with a discovery service that has made the cluster long ago.
  static let debian = [
    "ETCD_NAME": "node-1", "ETCD_DATA_DIR": "/var/lib/etcd/default",
    "ETCD_UNSUPPORTED_ARCH": "arm64",
    "ETCD_DISCOVERY": "https://discovery.example/0123", "ETCD_DISCOVERY_FALLBACK": "exit",
    "ETCD_STRICT_RECONFIG_CHECK": "true", "ETCD_DEBUG": "false",
    "ETCD_LOG_PACKAGE_LEVELS": "etcdserver=INFO",
  ]

  /// Bitnami's image, whose own variables begin like etcd's.
  static let bitnami = [
    "ALLOW_NONE_AUTHENTICATION": "yes", "ETCD_ON_K8S": "yes", "ETCD_START_FROM_SNAPSHOT": "no",
    "ETCD_DISASTER_RECOVERY": "no", "ETCD_NAME": "etcd-0", "ETCD_DATA_DIR": "/bitnami/etcd/data",
    "ETCD_LOG_LEVEL": "info",
    "ETCD_ADVERTISE_CLIENT_URLS": "http://etcd-0.etcd:2379,http://etcd:2379",
    "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379",
    "ETCD_LISTEN_PEER_URLS": "http://0.0.0.0:2380",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://etcd-0.etcd:2380",
    "ETCD_INITIAL_CLUSTER": "etcd-0=http://etcd-0.etcd:2380", "ETCD_ENABLE_V2": "yes",
  ]
}
