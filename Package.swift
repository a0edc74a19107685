// swift-tools-version: 6.1
import PackageDescription

let settings: [SwiftSetting] = [
  .swiftLanguageMode(.v6),
  .enableUpcomingFeature("ExistentialAny"),
  .enableUpcomingFeature("InternalImportsByDefault"),
  .enableUpcomingFeature("MemberImportVisibility"),
  .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
  .enableUpcomingFeature("InferIsolatedConformances"),
]

/// For modules on the way of every request: callers in other modules inline their functions (docs/performance.md).
/// It doubles a module's time to compile, and a package that others import may not ask for it, so scripts/build does.
let inlining: [SwiftSetting] =
  Context.environment["APUS_INLINING"] == nil
  ? [] : [.unsafeFlags(["-cross-module-optimization"], .when(configuration: .release))]

/// For modules that run once, or wait for people: optimising them would take longer than it ever saves.
let unoptimised: [SwiftSetting] =
  inlining.isEmpty ? [] : [.unsafeFlags(["-Onone"], .when(configuration: .release))]

let protobuf = Target.Dependency.product(name: "SwiftProtobuf", package: "swift-protobuf")
let arguments = Target.Dependency.product(name: "ArgumentParser", package: "swift-argument-parser")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let histogram = Target.Dependency.product(name: "Histogram", package: "hdrhistogram-swift")

let package = Package(
  name: "Apus",
  products: [
    .library(name: "EtcdClient", targets: ["EtcdClient"]),
    .executable(name: "apus", targets: ["apus"]),
    .executable(name: "apusctl", targets: ["apusctl"]),
    .executable(name: "apusutl", targets: ["apusutl"]),
    .executable(name: "launcher", targets: ["launcher"]),
    .executable(name: "apus-bench", targets: ["apus-bench"]),
  ],
  dependencies: [
    // What EtcdClient needs leaves room for the choice of those who import it.
    .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0"),
    .package(url: "https://github.com/apple/swift-log", from: "1.6.0"),
    .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
    .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", exact: "0.2.0"),
  ],
  targets: [
    // System libraries: a header and a module map each.
    .systemLibrary(name: "CLibUV", pkgConfig: "libuv", providers: [.apt(["libuv1-dev"])]),
    .systemLibrary(
      name: "CNGHTTP2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"])]),
    .systemLibrary(name: "CLMDB", providers: [.apt(["liblmdb-dev"])]),
    .systemLibrary(name: "COpenSSL", pkgConfig: "libssl", providers: [.apt(["libssl-dev"])]),
    .systemLibrary(name: "CCrypt", providers: [.apt(["libcrypt-dev"])]),
    .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
    .systemLibrary(name: "CHTTPParser", providers: [.apt(["libhttp-parser-dev"])]),
    .systemLibrary(
      name: "CLibYAML", pkgConfig: "yaml-0.1", providers: [.apt(["libyaml-dev"])]),
    .systemLibrary(name: "CResolver"),
    .systemLibrary(name: "CIntrinsics"),

    // Libraries, lowest first: each imports only what stands above it here.
    .target(name: "Base", dependencies: ["CIntrinsics"], swiftSettings: settings + inlining),
    .target(
      name: "EtcdAPI", dependencies: ["Base", protobuf],
      swiftSettings: [.swiftLanguageMode(.v6)]),
    .target(name: "YAML", dependencies: ["CLibYAML"], swiftSettings: settings),
    .target(
      name: "Actors", dependencies: ["Base", "CIntrinsics", "CLibUV", "CResolver"],
      swiftSettings: settings + inlining),
    .target(
      name: "TLS", dependencies: ["Base", "Actors", "COpenSSL"], swiftSettings: settings),
    .target(
      name: "HTTP", dependencies: ["Base", "CNGHTTP2", "CZlib", "CHTTPParser"],
      swiftSettings: settings + inlining),
    .target(
      name: "RaftActor", dependencies: ["Base", "Actors", "CIntrinsics"],
      swiftSettings: settings + inlining),
    .target(
      name: "StoreActor",
      dependencies: [
        "Base", "EtcdAPI", "Actors", "RaftActor", "CIntrinsics", "CLMDB", "COpenSSL", "CCrypt",
        protobuf,
      ],
      swiftSettings: settings + inlining),
    .target(
      name: "Observability", dependencies: ["Base", "Actors", "HTTP"],
      swiftSettings: settings + inlining),
    .target(
      name: "Configuration",
      dependencies: ["Base", "Actors", "Observability", "TLS", "YAML", "COpenSSL"],
      swiftSettings: settings),
    .target(
      name: "PeerTransport",
      dependencies: [
        "Base", "Actors", "TLS", "HTTP", "Observability", "Configuration", "RaftActor",
      ],
      swiftSettings: settings),
    // Judges a cluster by its figures, for apusctl and the page.
    .target(name: "Diagnosis", dependencies: ["Base"], swiftSettings: settings + unoptimised),
    .target(
      name: "ClientAPI",
      dependencies: [
        "Base", "EtcdAPI", "Actors", "TLS", "HTTP", "Observability", "Configuration", "RaftActor",
        "StoreActor", "Diagnosis", "COpenSSL", protobuf,
      ],
      // In the program by way of Pages/Generated (scripts/embed-ui).
      exclude: ["Pages/UI"], swiftSettings: settings),
    .target(
      name: "Member",
      dependencies: [
        "Base", "EtcdAPI", "Actors", "TLS", "HTTP", "Observability", "Configuration", "RaftActor",
        "StoreActor", "PeerTransport", "ClientAPI", "CIntrinsics", protobuf,
      ],
      swiftSettings: settings),
    .target(
      name: "EtcdClient",
      dependencies: ["Base", "EtcdAPI", "Actors", "TLS", "HTTP", "CNGHTTP2", protobuf, logging],
      swiftSettings: settings),

    // What the command line tools share: flags, help, forms of output.
    .target(name: "CommandKit", dependencies: ["Base"], swiftSettings: settings),
    // Commands on snapshot files that more than one of them has.
    .target(
      name: "SnapshotCommands", dependencies: ["Base", "CommandKit", "StoreActor"],
      swiftSettings: settings),

    .target(
      name: "Simulation",
      dependencies: [
        "Base", "EtcdAPI", "Actors", "HTTP", "Observability", "RaftActor", "StoreActor",
        "ClientAPI", protobuf,
      ],
      swiftSettings: settings),

    // Programs.
    .executableTarget(
      name: "apus", dependencies: ["Base", "Member", "Configuration", "CommandKit"],
      swiftSettings: settings),
    .executableTarget(
      name: "apusctl",
      dependencies: [
        "CommandKit", "Diagnosis", "SnapshotCommands", "EtcdClient", "EtcdAPI", "Base", "Actors",
        "TLS", protobuf,
      ],
      swiftSettings: settings),
    .executableTarget(
      name: "apusutl",
      dependencies: [
        "CommandKit", "SnapshotCommands", "Member", "Configuration", "Observability", "RaftActor",
        "StoreActor", "EtcdAPI", "Base", protobuf,
      ],
      swiftSettings: settings),
    .executableTarget(
      name: "launcher",
      dependencies: [
        "Actors", "Base", "TLS", "EtcdAPI", "EtcdClient", "Configuration", arguments,
        protobuf,
      ],
      swiftSettings: settings + unoptimised),
    .executableTarget(
      name: "apus-bench",
      dependencies: [
        "Actors", "Base", "EtcdAPI", "EtcdClient", "HTTP", "TLS", arguments, histogram,
      ],
      swiftSettings: settings),
    .executableTarget(
      name: "simulate", dependencies: ["Simulation", "Base", arguments], swiftSettings: settings),
    .executableTarget(
      name: "fuzz",
      dependencies: [
        "Base", "EtcdAPI", "EtcdClient", "HTTP", "RaftActor", "StoreActor", "Configuration",
        "ClientAPI", "Simulation", protobuf, arguments,
      ],
      swiftSettings: settings),

    // Counted by scripts/test budget.
    .executableTarget(
      name: "hot-paths",
      dependencies: [
        "Base", "EtcdAPI", "EtcdClient", "HTTP", "RaftActor", "StoreActor", protobuf,
      ],
      path: "Tests/Budget/HotPaths", swiftSettings: settings),

    // What the client's pages show, run by Tests/System/test_client.py.
    .executableTarget(
      name: "client-examples", dependencies: ["EtcdClient", logging], path: "Tests/ClientExamples",
      swiftSettings: settings),

    .target(
      name: "TestSupport", dependencies: ["Actors", "Base"], path: "Tests/Support",
      swiftSettings: settings),
    .testTarget(name: "YAMLTests", dependencies: ["YAML"], swiftSettings: settings),
    .testTarget(
      name: "ActorsTests", dependencies: ["Actors", "Base"], swiftSettings: settings),
    .testTarget(
      name: "TLSTests", dependencies: ["TLS", "Actors", "Base", "COpenSSL"],
      swiftSettings: settings),
    .testTarget(
      name: "HTTPTests", dependencies: ["HTTP", "Base", "CNGHTTP2", "TestSupport"],
      swiftSettings: settings),
    .testTarget(
      name: "RaftActorTests", dependencies: ["RaftActor", "Actors", "Base", "TestSupport"],
      swiftSettings: settings),
    .testTarget(
      name: "StoreActorTests",
      dependencies: ["StoreActor", "Actors", "Base", "EtcdAPI", "TestSupport", protobuf],
      swiftSettings: settings),
    .testTarget(
      name: "ObservabilityTests",
      dependencies: ["Observability", "Configuration", "Base", "Actors"], swiftSettings: settings),
    .testTarget(
      name: "ConfigurationTests", dependencies: ["Configuration", "Observability", "Base", "TLS"],
      swiftSettings: settings),
    .testTarget(
      name: "PeerTransportTests",
      dependencies: [
        "PeerTransport", "Observability", "Base", "Actors", "TLS", "HTTP", "RaftActor",
      ],
      swiftSettings: settings),
    .testTarget(
      name: "ClientAPITests",
      dependencies: [
        "ClientAPI", "Configuration", "Observability", "Base", "Actors", "HTTP", "RaftActor",
        "StoreActor", "EtcdAPI", "TestSupport", protobuf,
      ],
      swiftSettings: settings),
    .testTarget(
      name: "MemberTests",
      dependencies: [
        "Member", "ClientAPI", "PeerTransport", "Configuration", "Observability", "Base", "Actors",
        "HTTP", "RaftActor", "StoreActor", "EtcdAPI", "TestSupport", protobuf,
      ],
      swiftSettings: settings),
    .testTarget(
      name: "EtcdClientTests",
      dependencies: ["EtcdClient", "EtcdAPI", "Base", "Actors", "HTTP", protobuf, logging],
      swiftSettings: settings),
    .testTarget(
      name: "DiagnosisTests", dependencies: ["Diagnosis", "Base"], swiftSettings: settings),
    .testTarget(
      name: "ApusctlTests",
      dependencies: [
        "apusctl", "CommandKit", "EtcdClient", "EtcdAPI", "Base", "Actors", protobuf,
      ],
      swiftSettings: settings),
    .testTarget(
      name: "ApusutlTests",
      dependencies: [
        "apusutl", "CommandKit", "SnapshotCommands", "Member", "RaftActor", "StoreActor", "Base",
      ],
      swiftSettings: settings),
    .testTarget(
      name: "SimulationTests", dependencies: ["Simulation", "Base", "RaftActor", "StoreActor"],
      swiftSettings: settings),
    .testTarget(
      name: "launcherTests",
      dependencies: ["launcher", "Configuration", "Actors", "Base", "TestSupport", arguments],
      swiftSettings: settings),
  ]
)

// `swift build` makes all there is; scripts/build asks for what users start.
if Context.environment["APUS_PROGRAMS"] == "users" {
  let forDevelopment = [
    "Simulation", "simulate", "fuzz", "hot-paths", "client-examples", "TestSupport",
  ]
  package.targets.removeAll { $0.type == .test || forDevelopment.contains($0.name) }
}
