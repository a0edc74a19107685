// swift-tools-version: 6.2
import Foundation
import PackageDescription

let settings: [SwiftSetting] = [
  .swiftLanguageMode(.v6),
  .enableUpcomingFeature("ExistentialAny"),
  .enableUpcomingFeature("InternalImportsByDefault"),
  // Several C modules define types such as `timespec`. A debug build compiles files in batches, and
  // which of those modules this check demands then depends on the other files of the batch.
  .enableUpcomingFeature("MemberImportVisibility", .when(configuration: .release)),
  .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
  .enableUpcomingFeature("InferIsolatedConformances"),
]

/// For modules on the way of every request: callers in other modules inline their functions (docs/performance.md).
/// It doubles a module's time to compile, and a package that others import may not ask for it, so scripts/build does.
let inlining: [SwiftSetting] =
  Context.environment["APUS_INLINING"] == nil
  ? [] : [.unsafeFlags(["-cross-module-optimization"], .when(configuration: .release))]

#if compiler(>=6.3)
  /// For modules that run once, or wait for people: optimising them would take longer than it ever saves.
  let unoptimised: [SwiftSetting] =
    inlining.isEmpty ? [] : [.unsafeFlags(["-Onone"], .when(configuration: .release))]
#else
  // Debian's Swift 6.2 aborts in UsePrespecialized when an unoptimised module imports an inlined one.
  let unoptimised: [SwiftSetting] = []
#endif

let protobuf = Target.Dependency.product(name: "SwiftProtobuf", package: "swift-protobuf")
let arguments = Target.Dependency.product(name: "ArgumentParser", package: "swift-argument-parser")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let histogram = Target.Dependency.product(name: "Histogram", package: "hdrhistogram-swift")

func hasHeader(_ name: String) -> Bool {
  "/usr/include:/usr/local/include:\(Context.environment["CPATH"] ?? "")".split(separator: ":")
    .contains { FileManager.default.fileExists(atPath: "\($0)/\(name)") }
}

/// Debian 12 has only http-parser, and Arch has only its successor, llhttp.
let httpParser: Target =
  hasHeader("llhttp.h") && !hasHeader("http_parser.h")
  ? .systemLibrary(name: "CApusLLHTTP", path: "Sources/CLibraries/CLLHTTP")
  : .systemLibrary(name: "CApusHTTPParser", path: "Sources/CLibraries/CHTTPParser")

func unitTests(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
  .testTarget(
    name: name, dependencies: dependencies, path: "Tests/Unit/\(name)", swiftSettings: settings)
}

let package = Package(
  name: "Apus",
  products: [
    .library(name: "EtcdClient", targets: ["EtcdClient"]),
    .executable(name: "apus", targets: ["apus"]),
    .executable(name: "apusctl", targets: ["apusctl"]),
    .executable(name: "apusutl", targets: ["apusutl"]),
    .executable(name: "launcher", targets: ["ApusLauncher"]),
    .executable(name: "apus-bench", targets: ["apus-bench"]),
  ],
  dependencies: [
    // No exact versions, because a package that imports EtcdClient inherits every requirement here.
    .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0"),
    .package(url: "https://github.com/apple/swift-log", from: "1.6.0"),
    .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
    .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
  ],
  targets: [
    // SwiftPM needs target names to be unique across a package and all its dependencies. A target
    // whose folder has a common name (HTTP, CZlib) therefore has "Apus" in its own.

    // System libraries: a header and a module map each.
    .systemLibrary(
      name: "CApusLibUV", path: "Sources/CLibUV", pkgConfig: "libuv",
      providers: [.apt(["libuv1-dev"])]),
    .systemLibrary(
      name: "CApusNGHTTP2", path: "Sources/CLibraries/CNGHTTP2", pkgConfig: "libnghttp2",
      providers: [.apt(["libnghttp2-dev"])]),
    .systemLibrary(
      name: "CApusLMDB", path: "Sources/CLibraries/CLMDB", providers: [.apt(["liblmdb-dev"])]),
    .systemLibrary(
      name: "CApusOpenSSL", path: "Sources/CLibraries/COpenSSL", pkgConfig: "libssl",
      providers: [.apt(["libssl-dev"])]),
    .target(
      name: "CApusOpenSSLStart", dependencies: ["CApusOpenSSL"],
      path: "Sources/CLibraries/COpenSSLStart"),
    .systemLibrary(
      name: "CApusCrypt", path: "Sources/CLibraries/CCrypt", providers: [.apt(["libcrypt-dev"])]),
    .systemLibrary(
      name: "CApusZlib", path: "Sources/CLibraries/CZlib", pkgConfig: "zlib",
      providers: [.apt(["zlib1g-dev"])]
    ),
    httpParser,
    .systemLibrary(
      name: "CApusLibYAML", path: "Sources/CLibraries/CLibYAML", pkgConfig: "yaml-0.1",
      providers: [.apt(["libyaml-dev"])]),
    .systemLibrary(
      name: "CApusZstd", path: "Sources/CLibraries/CZstd", pkgConfig: "libzstd",
      providers: [.apt(["libzstd-dev"])]),
    .systemLibrary(
      name: "CApusExpat", path: "Sources/CLibraries/CExpat", providers: [.apt(["libexpat1-dev"])]),
    .systemLibrary(
      name: "CApusCurl", path: "Sources/CLibraries/CCurl",
      providers: [.apt(["libcurl4-openssl-dev"])]),
    .systemLibrary(name: "CApusResolver", path: "Sources/CLibraries/CResolver"),
    .systemLibrary(name: "CApusIntrinsics", path: "Sources/CLibraries/CIntrinsics"),
    .target(name: "CApusProcess", path: "Sources/CLibraries/CProcess"),
    .target(name: "CApusCrash", path: "Sources/CLibraries/CCrash"),
    .target(
      name: "CApusSampler", dependencies: ["CApusCrash"], path: "Sources/CLibraries/CSampler"),
    .plugin(name: "ApusEmbedUI", capability: .buildTool(), path: "Plugins/EmbedUI"),

    // Libraries, lowest first: each imports only what stands above it here.
    .target(
      name: "ApusBase", dependencies: ["CApusIntrinsics"], path: "Sources/Support/Base",
      swiftSettings: settings + inlining),
    .target(
      name: "EtcdAPI", dependencies: ["ApusBase", protobuf],
      path: "Sources/Support/EtcdAPI", swiftSettings: [.swiftLanguageMode(.v6)]),
    .target(
      name: "ApusYAML", dependencies: ["CApusLibYAML"], path: "Sources/Support/YAML",
      swiftSettings: settings),
    // What etcd's releases do differently, and how members agree on whose rules they follow.
    .target(
      name: "ApusCompatibility", dependencies: ["ApusBase"], path: "Sources/Support/Compatibility",
      swiftSettings: settings),
    // Flow control: fair queues, budgets and their limits.
    .target(
      name: "ApusScheduling", dependencies: ["ApusBase"], path: "Sources/Support/Scheduling",
      swiftSettings: settings + inlining),
    .target(
      name: "ApusActors",
      dependencies: [
        "ApusBase", "ApusScheduling", "CApusIntrinsics", "CApusLibUV", "CApusResolver",
      ],
      path: "Sources/Actors", swiftSettings: settings + inlining),
    .target(
      name: "ApusTLS",
      dependencies: ["ApusBase", "ApusActors", "CApusOpenSSL", "CApusOpenSSLStart"],
      path: "Sources/Support/TLS", swiftSettings: settings),
    .target(
      name: "ApusHTTP",
      dependencies: ["ApusScheduling", "ApusBase", "CApusNGHTTP2", "CApusZlib"],
      path: "Sources/Support/HTTP", swiftSettings: settings + inlining),
    // Parses HTTP/1.1. It is separate so that EtcdClient does not need the C parser.
    .target(
      name: "ApusHTTP1", dependencies: ["ApusBase", "ApusHTTP", .byName(name: httpParser.name)],
      path: "Sources/Support/HTTP1", swiftSettings: settings),
    .target(
      name: "RaftActor",
      dependencies: ["ApusBase", "ApusScheduling", "ApusActors", "CApusIntrinsics"],
      swiftSettings: settings + inlining),
    // The store's files: LMDB, the value log, snapshot files and checksums.
    .target(
      name: "ApusStorage",
      dependencies: [
        "ApusBase", "ApusActors", "RaftActor", "CApusIntrinsics", "CApusLMDB", "CApusOpenSSL",
      ],
      path: "Sources/Server/Storage", swiftSettings: settings + inlining),
    // Usage reports and the rules of prefix quotas, for the server and apusctl.
    .target(
      name: "ApusUsage", dependencies: ["ApusBase"], path: "Sources/Server/Usage",
      swiftSettings: settings),
    .target(
      name: "StoreActor",
      dependencies: [
        "ApusScheduling", "ApusBase", "ApusCompatibility", "EtcdAPI", "ApusActors", "RaftActor",
        "ApusStorage",
        "ApusUsage", "CApusCrypt", protobuf,
      ],
      swiftSettings: settings + inlining),
    // Continuous backup: the archive's format, its targets, the archiver and the replay.
    .target(
      name: "ApusBackup",
      dependencies: [
        "ApusBase", "ApusActors", "ApusYAML", "RaftActor", "ApusStorage", "StoreActor", "CApusCurl",
        "CApusExpat", "CApusOpenSSL", "CApusZstd",
      ],
      path: "Sources/Server/Backup", swiftSettings: settings),
    .target(
      name: "ApusObservability",
      dependencies: ["ApusBase", "ApusCompatibility", "ApusActors", "ApusHTTP"],
      path: "Sources/Support/Observability", swiftSettings: settings + inlining),
    .target(
      name: "ApusConfiguration",
      dependencies: [
        "ApusScheduling", "ApusBase", "ApusCompatibility", "ApusActors", "ApusObservability",
        "ApusTLS", "ApusYAML",
        "CApusOpenSSL",
      ],
      path: "Sources/Server/Configuration", swiftSettings: settings),
    // Says what a data directory is and what may be done with it, for apus and apusutl.
    .target(
      name: "ApusDataDirectory",
      dependencies: [
        "ApusBase", "ApusCompatibility", "ApusObservability", "ApusConfiguration", "RaftActor",
        "ApusStorage",
        "StoreActor",
      ],
      path: "Sources/Server/DataDirectory", swiftSettings: settings),
    .target(
      name: "ApusPeerTransport",
      dependencies: [
        "ApusBase", "ApusCompatibility", "ApusScheduling", "ApusActors", "ApusTLS", "ApusHTTP",
        "ApusHTTP1",
        "ApusObservability", "ApusConfiguration", "RaftActor",
      ],
      path: "Sources/Server/PeerTransport", swiftSettings: settings),
    // Finds damage and divergence in a member's data, and repairs them from other members.
    .target(
      name: "ApusIntegrity",
      dependencies: [
        "ApusScheduling", "ApusBase", "EtcdAPI", "ApusActors", "ApusHTTP", "ApusObservability",
        "ApusConfiguration", "RaftActor", "ApusStorage", "StoreActor", "ApusDataDirectory",
        "ApusPeerTransport", protobuf,
      ],
      path: "Sources/Server/Integrity", swiftSettings: settings),
    // Makes membership changes and leadership transfers.
    .target(
      name: "ApusAutopilot",
      dependencies: [
        "ApusBase", "ApusCompatibility", "ApusObservability", "ApusConfiguration", "RaftActor",
        "StoreActor",
        "ApusPeerTransport",
      ],
      path: "Sources/Server/Autopilot", swiftSettings: settings),
    .target(
      name: "EtcdClient",
      dependencies: [
        "ApusBase", "EtcdAPI", "ApusActors", "ApusTLS", "ApusHTTP", "CApusNGHTTP2", protobuf,
        logging,
      ],
      swiftSettings: settings),
    // How a process becomes a member: it founds, joins, rejoins, restarts or is forced.
    .target(
      name: "ApusBootstrap",
      dependencies: [
        "ApusBase", "ApusCompatibility", "ApusActors", "ApusHTTP", "ApusObservability",
        "ApusConfiguration", "RaftActor",
        "ApusStorage", "StoreActor", "ApusDataDirectory", "ApusPeerTransport", "ApusIntegrity",
        "ApusAutopilot", "ApusTLS", "EtcdClient",
      ],
      path: "Sources/Server/Bootstrap", swiftSettings: settings),
    // Judges a cluster by its figures, for apusctl and the page.
    .target(
      name: "ApusDiagnosis", dependencies: ["ApusBase", "ApusCompatibility", "ApusUsage"],
      path: "Sources/Server/Diagnosis",
      swiftSettings: settings + unoptimised),
    // Samples CPU time, and writes profiles for `go tool pprof`.
    .target(
      name: "ApusProfiling", dependencies: ["ApusBase", "ApusHTTP", "CApusSampler", "CApusZlib"],
      path: "Sources/Server/Profiling", swiftSettings: settings),
    .target(
      name: "ApusClientAPI",
      dependencies: [
        "ApusScheduling", "ApusBase", "ApusCompatibility", "EtcdAPI", "ApusActors", "ApusTLS",
        "ApusHTTP", "ApusHTTP1",
        "ApusObservability", "ApusConfiguration", "RaftActor", "ApusStorage", "StoreActor",
        "ApusUsage", "ApusDiagnosis", "ApusProfiling", "CApusOpenSSL", protobuf,
      ],
      path: "Sources/Server/ClientAPI",
      exclude: ["Pages/UI"], swiftSettings: settings, plugins: ["ApusEmbedUI"]),
    .target(
      name: "ApusMember",
      dependencies: [
        "ApusScheduling", "ApusBase", "ApusCompatibility", "EtcdAPI", "ApusActors", "ApusTLS",
        "ApusHTTP", "ApusHTTP1",
        "ApusObservability", "ApusConfiguration", "RaftActor", "ApusStorage", "StoreActor",
        "ApusDataDirectory", "ApusPeerTransport", "ApusClientAPI", "ApusBackup", "ApusAutopilot",
        "ApusUsage", "ApusDiagnosis", "ApusIntegrity", "ApusBootstrap", "EtcdClient",
        "CApusIntrinsics",
        "CApusProcess", protobuf,
      ],
      path: "Sources/Server/Member", swiftSettings: settings),

    // What the command line tools share: flags, help, forms of output.
    .target(
      name: "ApusCommandKit", dependencies: ["ApusBase", "ApusCompatibility", "CApusCrash"],
      path: "Sources/Tools/CommandKit",
      swiftSettings: settings),
    // A certificate authority for one cluster, for apusutl and the launcher.
    .target(
      name: "ApusCertificates", dependencies: ["ApusBase", "ApusTLS", "ApusConfiguration"],
      path: "Sources/Tools/Certificates", swiftSettings: settings + unoptimised),
    // The TCP proxy `apus gateway`. ApusActors does the work for each byte.
    .target(
      name: "ApusTCPGateway",
      dependencies: [
        "ApusBase", "ApusActors", "ApusObservability", "ApusConfiguration", "ApusCommandKit",
      ],
      path: "Sources/Tools/TCPGateway", swiftSettings: settings + unoptimised),
    // `apus grpc-proxy`, which relays each call.
    .target(
      name: "ApusGRPCProxy",
      dependencies: [
        "ApusBase", "ApusScheduling", "EtcdAPI", "ApusActors", "ApusTLS", "ApusHTTP", "ApusHTTP1",
        "ApusObservability", "ApusConfiguration", "ApusCommandKit", "ApusTCPGateway", "EtcdClient",
        "ApusClientAPI",
        protobuf, logging,
      ],
      path: "Sources/Tools/GRPCProxy", swiftSettings: settings),
    // Commands on snapshot files that more than one of them has.
    .target(
      name: "ApusSnapshotCommands",
      dependencies: [
        "ApusBase", "ApusActors", "ApusCommandKit", "ApusObservability", "ApusConfiguration",
        "RaftActor", "ApusStorage", "StoreActor", "ApusDataDirectory", "ApusBackup",
      ],
      path: "Sources/Tools/SnapshotCommands", swiftSettings: settings),

    .target(
      name: "ApusSimulation",
      dependencies: [
        "ApusScheduling", "ApusBase", "ApusCompatibility", "EtcdAPI", "ApusActors", "ApusHTTP",
        "ApusObservability",
        "RaftActor", "ApusStorage", "StoreActor", "ApusClientAPI", "ApusBackup", "ApusAutopilot",
        "ApusConfiguration", "ApusDataDirectory", "ApusPeerTransport", "ApusIntegrity",
        "ApusBootstrap", "ApusUsage", protobuf,
      ],
      path: "Tests/Programs/Simulation", swiftSettings: settings),

    // Programs.
    .executableTarget(
      name: "apus",
      dependencies: [
        "ApusBase", "ApusMember", "ApusConfiguration", "ApusCommandKit", "ApusTCPGateway",
        "ApusGRPCProxy", "CApusCrash",
      ],
      path: "Sources/Server/apus", swiftSettings: settings),
    .executableTarget(
      name: "apusctl",
      dependencies: [
        "ApusCommandKit", "ApusDiagnosis", "ApusSnapshotCommands", "EtcdClient", "EtcdAPI",
        "ApusBase", "ApusActors", "ApusBackup", "ApusTLS", "ApusHTTP", "ApusHTTP1", "ApusUsage",
        "ApusStorage", "CApusProcess", protobuf,
      ],
      path: "Sources/Tools/apusctl", swiftSettings: settings),
    .executableTarget(
      name: "apusutl",
      dependencies: [
        "ApusCommandKit", "ApusSnapshotCommands", "ApusDataDirectory", "ApusConfiguration",
        "ApusCertificates", "ApusTLS", "ApusObservability", "ApusBackup", "RaftActor",
        "ApusStorage", "StoreActor", "EtcdAPI", "ApusBase", "ApusCompatibility", "ApusActors",
        "ApusPeerTransport",
        "CApusZlib", protobuf,
      ],
      path: "Sources/Tools/apusutl", swiftSettings: settings),
    .executableTarget(
      name: "ApusLauncher",
      dependencies: [
        "ApusActors", "ApusBase", "ApusTLS", "EtcdAPI", "EtcdClient", "ApusConfiguration",
        "ApusCertificates", "ApusHTTP", "ApusHTTP1", "ApusObservability", "CApusCrash",
        "CApusProcess", arguments, protobuf,
      ],
      path: "Sources/launcher", swiftSettings: settings + unoptimised),
    .executableTarget(
      name: "apus-bench",
      dependencies: [
        "ApusActors", "ApusBase", "EtcdAPI", "EtcdClient", "ApusHTTP", "ApusTLS", "CApusCrash",
        arguments, histogram,
      ],
      path: "Sources/Tools/apus-bench", swiftSettings: settings),
    .executableTarget(
      name: "simulate", dependencies: ["ApusSimulation", "ApusBase", arguments],
      path: "Tests/Programs/simulate", swiftSettings: settings),
    .executableTarget(
      name: "fuzz",
      dependencies: [
        "ApusBase", "EtcdAPI", "EtcdClient", "ApusHTTP", "ApusHTTP1", "RaftActor", "ApusStorage",
        "StoreActor", "ApusConfiguration", "ApusClientAPI", "ApusBackup", "ApusSimulation",
        protobuf, arguments,
      ],
      path: "Tests/Programs/fuzz", swiftSettings: settings),

    // Counted by scripts/test budget.
    .executableTarget(
      name: "hot-paths",
      dependencies: [
        "ApusBase", "EtcdAPI", "EtcdClient", "ApusHTTP", "RaftActor", "StoreActor", protobuf,
      ],
      path: "Tests/Programs/hot-paths", swiftSettings: settings),

    // What the client's pages show, run by Tests/Process/System/API/test_client.py.
    .executableTarget(
      name: "client-examples", dependencies: ["EtcdClient", logging],
      path: "Tests/Programs/client-examples",
      swiftSettings: settings),

    .target(
      name: "ApusTestSupport", dependencies: ["ApusActors", "ApusBase"], path: "Tests/Unit/Support",
      swiftSettings: settings),
    unitTests("BaseTests", ["ApusBase", "EtcdAPI", protobuf]),
    unitTests("CompatibilityTests", ["ApusCompatibility", "ApusBase"]),
    unitTests("YAMLTests", ["ApusYAML"]),
    unitTests("ActorsTests", ["ApusActors", "ApusBase"]),
    unitTests("SchedulingTests", ["ApusScheduling", "ApusBase"]),
    unitTests("TLSTests", ["ApusTLS", "ApusActors", "ApusBase", "CApusOpenSSL"]),
    unitTests(
      "HTTPTests",
      ["ApusScheduling", "ApusHTTP", "ApusHTTP1", "ApusBase", "CApusNGHTTP2", "ApusTestSupport"]),
    unitTests("HTTP1Tests", ["ApusHTTP1", "ApusHTTP", "ApusBase"]),
    unitTests("RaftActorTests", ["RaftActor", "ApusActors", "ApusBase", "ApusTestSupport"]),
    unitTests(
      "StorageTests", ["ApusStorage", "StoreActor", "RaftActor", "ApusBase", "ApusTestSupport"]),
    unitTests(
      "StoreActorTests",
      [
        "ApusScheduling", "ApusStorage", "StoreActor", "ApusActors", "ApusBase",
        "ApusCompatibility", "EtcdAPI", "ApusTestSupport", "ApusUsage", protobuf,
      ]),
    unitTests("UsageTests", ["ApusUsage", "ApusBase"]),
    unitTests("BackupTests", ["ApusBackup", "ApusBase", "RaftActor", "ApusStorage", "StoreActor"]),
    unitTests(
      "ObservabilityTests", ["ApusObservability", "ApusConfiguration", "ApusBase", "ApusActors"]),
    unitTests(
      "ConfigurationTests", ["ApusConfiguration", "ApusObservability", "ApusBase", "ApusTLS"]),
    unitTests("TCPGatewayTests", ["ApusTCPGateway", "ApusActors"]),
    unitTests(
      "DataDirectoryTests", ["ApusDataDirectory", "ApusConfiguration", "ApusBase", "RaftActor"]),
    unitTests(
      "AutopilotTests",
      ["ApusAutopilot", "ApusBase", "ApusPeerTransport", "RaftActor", "StoreActor"]),
    unitTests(
      "PeerTransportTests",
      [
        "ApusPeerTransport", "ApusObservability", "ApusBase", "ApusCompatibility", "ApusActors",
        "ApusTLS", "ApusHTTP", "ApusHTTP1", "RaftActor", "ApusTestSupport",
      ]),
    unitTests(
      "ClientAPITests",
      [
        "ApusScheduling", "ApusClientAPI", "ApusConfiguration", "ApusObservability", "ApusBase",
        "ApusCompatibility", "ApusActors", "ApusHTTP", "RaftActor", "ApusStorage", "StoreActor",
        "EtcdAPI", "ApusHTTP1", "ApusUsage", "ApusTestSupport", protobuf,
      ]),
    unitTests(
      "IntegrityTests",
      [
        "ApusIntegrity", "ApusPeerTransport", "ApusBase", "ApusHTTP", "RaftActor", "StoreActor",
        "ApusTestSupport",
      ]),
    unitTests(
      "BootstrapTests",
      [
        "ApusBootstrap", "ApusPeerTransport", "ApusConfiguration", "ApusDataDirectory",
        "ApusObservability", "ApusBase", "ApusCompatibility", "ApusActors", "RaftActor",
        "StoreActor",
      ]),
    unitTests(
      "MemberTests",
      [
        "ApusMember", "ApusBootstrap", "ApusClientAPI", "ApusPeerTransport", "ApusConfiguration",
        "ApusDataDirectory", "ApusObservability", "ApusBase", "ApusActors", "ApusHTTP", "RaftActor",
        "StoreActor", "EtcdAPI", "ApusTestSupport", protobuf,
      ]),
    unitTests(
      "EtcdClientTests",
      [
        "EtcdClient", "EtcdAPI", "ApusBase", "ApusActors", "ApusHTTP", "ApusTestSupport", protobuf,
        logging,
      ]),
    unitTests("DiagnosisTests", ["ApusDiagnosis", "ApusBase", "ApusUsage"]),
    unitTests("ProfilingTests", ["ApusProfiling"]),
    unitTests(
      "ApusctlTests",
      ["apusctl", "ApusCommandKit", "EtcdClient", "EtcdAPI", "ApusBase", "ApusActors", protobuf]),
    unitTests(
      "SnapshotCommandsTests", ["ApusSnapshotCommands", "ApusCommandKit", "ApusConfiguration"]),
    unitTests(
      "ApusutlTests",
      [
        "apusutl", "ApusCommandKit", "ApusSnapshotCommands", "ApusConfiguration", "RaftActor",
        "ApusStorage", "StoreActor", "ApusBackup", "ApusBase",
      ]),
    unitTests("SimulationTests", ["ApusSimulation", "ApusBase", "RaftActor", "StoreActor"]),
    unitTests(
      "launcherTests",
      ["ApusLauncher", "ApusConfiguration", "ApusActors", "ApusBase", "ApusTestSupport", arguments]),
  ]
)

// `swift build` makes all there is, or one product at a time, and links all test targets into one
// program. So the scripts reduce the package to the targets that they name, and their dependencies.
if let wanted = Context.environment["APUS_TARGETS"]?.split(separator: " "), !wanted.isEmpty {
  var needed = Set(wanted.map(String.init))
  if needed.contains("launcher") { needed.insert("ApusLauncher") }
  // Targets are listed after their dependencies, so one pass from the end finds them all.
  for target in package.targets.reversed() where needed.contains(target.name) {
    for case .byNameItem(let name, _) in target.dependencies { needed.insert(name) }
    for case .plugin(let name, _) in target.plugins ?? [] { needed.insert(name) }
  }
  package.targets.removeAll { !needed.contains($0.name) }
  package.products.removeAll { !needed.contains($0.name) }
}
