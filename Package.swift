// swift-tools-version: 6.2
import Foundation
import PackageDescription

// MARK: - Compiler settings

let common: [SwiftSetting] = [
  .swiftLanguageMode(.v6),
  .enableUpcomingFeature("ExistentialAny"),
  .enableUpcomingFeature("InternalImportsByDefault"),
  // Several C modules define types such as `timespec`. A debug build compiles files in batches, and
  // which of those modules this check demands then depends on the other files of the batch.
  .enableUpcomingFeature("MemberImportVisibility", .when(configuration: .release)),
  .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
  .enableUpcomingFeature("InferIsolatedConformances"),
]

/// A package that others import may not have unsafe flags, so only scripts/build turns them on.
func releaseFlag(_ flag: String) -> [SwiftSetting] {
  Context.environment["APUS_INLINING"] == nil
    ? [] : [.unsafeFlags([flag], .when(configuration: .release))]
}

/// For modules on every request's path: callers in other modules inline their functions
/// (docs/performance.md).
let inlined = common + releaseFlag("-cross-module-optimization")

#if compiler(>=6.3)
  /// For modules that run once, or wait for people: optimising them takes longer than it saves.
  let unoptimised = common + releaseFlag("-Onone")
#else
  // Debian's Swift 6.2 aborts in UsePrespecialized when an unoptimised module imports an inlined one.
  let unoptimised = common
#endif

// MARK: - From folders to targets

/// Target names must be unique across a package and all its dependencies. So the folder `HTTP` is
/// the module `ApusHTTP`, and `CZlib` is `CApusZlib`. Distinctive names stay as they are.
func targetName(_ path: String) -> String {
  let folder = path.components(separatedBy: "/").last!
  if folder == "launcher" { return "ApusLauncher" }
  if folder.first!.isLowercase || folder.hasSuffix("Tests") { return folder }
  if ["EtcdAPI", "EtcdClient", "RaftActor", "StoreActor"].contains(folder) { return folder }
  let isC = folder.hasPrefix("C") && folder.dropFirst().first?.isUppercase == true
  return isC ? "CApus" + folder.dropFirst() : "Apus" + folder
}

/// - Parameter names: the folders of our modules and the products of packages, separated by spaces.
func modules(_ names: String) -> [Target.Dependency] {
  let packages = [
    "SwiftProtobuf": "swift-protobuf", "ArgumentParser": "swift-argument-parser",
    "Logging": "swift-log", "Histogram": "hdrhistogram-swift",
  ]
  return names.split(whereSeparator: \.isWhitespace).map(String.init).map { name in
    packages[name].map { .product(name: name, package: $0) } ?? .byName(name: targetName(name))
  }
}

func system(_ path: String, pkgConfig: String? = nil, apt: String? = nil) -> Target {
  .systemLibrary(
    name: targetName(path), path: path, pkgConfig: pkgConfig, providers: apt.map { [.apt([$0])] })
}

func library(_ path: String, _ settings: [SwiftSetting]? = common, imports: String = "") -> Target {
  .target(
    name: targetName(path), dependencies: modules(imports), path: path, swiftSettings: settings)
}

func program(_ path: String, _ settings: [SwiftSetting] = common, imports: String) -> Target {
  .executableTarget(
    name: targetName(path), dependencies: modules(imports), path: path, swiftSettings: settings)
}

func tests(_ name: String, imports: String) -> Target {
  .testTarget(
    name: name, dependencies: modules(imports), path: "Tests/Unit/\(name)", swiftSettings: common)
}

func hasHeader(_ name: String) -> Bool {
  "/usr/include:/usr/local/include:\(Context.environment["CPATH"] ?? "")".split(separator: ":")
    .contains { FileManager.default.fileExists(atPath: "\($0)/\(name)") }
}

/// Debian 12 has only http-parser, and Arch has only its successor, llhttp.
let httpParser = hasHeader("llhttp.h") && !hasHeader("http_parser.h") ? "CLLHTTP" : "CHTTPParser"

// MARK: - Integrations of the client

/// Each trait adds its namesake module to EtcdClient. SwiftPM fetches the package only if an
/// importer enables the trait.
let integrations: [(trait: Trait, owner: String, package: String, oldest: Version)] = [
  (
    .trait(name: "ServiceLifecycle", description: "The client, leases and elections as services."),
    "swift-server", "swift-service-lifecycle", "2.13.0"
  ),
  (
    .trait(
      name: "Configuration", description: "A provider of settings that change at run time.",
      enabledTraits: ["ServiceLifecycle"]),
    "apple", "swift-configuration", "1.4.0"
  ),
  (
    .trait(name: "Tracing", description: "A span for each call."),
    "apple", "swift-distributed-tracing", "1.7.3"
  ),
]

// MARK: - Targets

// Each target follows those that it imports. docs/ARCHITECTURE.md says what the modules do.
// swift-format-ignore
let targets: [Target] = [
  system("Sources/CLibUV", pkgConfig: "libuv", apt: "libuv1-dev"),
  system("Sources/CLibraries/CNGHTTP2", pkgConfig: "libnghttp2", apt: "libnghttp2-dev"),
  system("Sources/CLibraries/CLMDB", apt: "liblmdb-dev"),
  system("Sources/CLibraries/COpenSSL", pkgConfig: "libssl", apt: "libssl-dev"),
  system("Sources/CLibraries/CCrypt", apt: "libcrypt-dev"),
  system("Sources/CLibraries/CZlib", pkgConfig: "zlib", apt: "zlib1g-dev"),
  system("Sources/CLibraries/\(httpParser)"),
  system("Sources/CLibraries/CLibYAML", pkgConfig: "yaml-0.1", apt: "libyaml-dev"),
  system("Sources/CLibraries/CZstd", pkgConfig: "libzstd", apt: "libzstd-dev"),
  system("Sources/CLibraries/CExpat", apt: "libexpat1-dev"),
  system("Sources/CLibraries/CCurl", apt: "libcurl4-openssl-dev"),
  system("Sources/CLibraries/CResolver"),
  system("Sources/CLibraries/CIntrinsics"),
  library("Sources/CLibraries/COpenSSLStart", nil, imports: "COpenSSL"),
  library("Sources/CLibraries/CProcess", nil),
  library("Sources/CLibraries/CCrash", nil),
  library("Sources/CLibraries/CSampler", nil, imports: "CCrash"),
  .plugin(name: "ApusEmbedUI", capability: .buildTool(), path: "Plugins/EmbedUI"),

  library("Sources/Support/Base", inlined, imports: "CIntrinsics"),
  library("Sources/Support/EtcdAPI", [.swiftLanguageMode(.v6)], imports: "Base SwiftProtobuf"),
  library("Sources/Support/YAML", imports: "CLibYAML"),
  library("Sources/Support/Compatibility", imports: "Base"),
  library("Sources/Support/Scheduling", inlined, imports: "Base"),
  library("Sources/Actors", inlined, imports: "Base Scheduling CLibUV CResolver"),
  // COpenSSLStart is linked but not imported: it runs before `main`.
  library("Sources/Support/TLS", imports: "Base Actors COpenSSL COpenSSLStart"),
  library("Sources/Support/HTTP", inlined, imports: "Base Scheduling CNGHTTP2 CZlib"),
  // Separate from HTTP, so that EtcdClient does not need the C parser.
  library("Sources/Support/HTTP1", imports: "Base HTTP \(httpParser)"),
  library("Sources/Support/Observability", inlined, imports: "Base Compatibility Actors HTTP"),
  library("Sources/RaftActor", inlined, imports: "Base Scheduling Actors CIntrinsics"),
  library("Sources/Server/Storage", inlined, imports:
    "Base Actors RaftActor CLMDB COpenSSL CIntrinsics"),
  library("Sources/Server/Usage", imports: "Base"),
  library("Sources/StoreActor", inlined, imports:
    "Base EtcdAPI Compatibility Scheduling Actors RaftActor Storage Usage CCrypt SwiftProtobuf"),
  library("Sources/EtcdClient", imports:
    "Base EtcdAPI Actors TLS HTTP CNGHTTP2 SwiftProtobuf Logging"),
  library("Sources/Server/Backup", imports:
    "Base Actors RaftActor Storage StoreActor COpenSSL CZstd CExpat CCurl"),
  library("Sources/Server/Configuration", imports:
    "Base YAML Compatibility Scheduling Actors TLS Observability COpenSSL"),
  library("Sources/Server/DataDirectory", imports:
    "Base Compatibility Observability RaftActor Storage StoreActor Configuration"),
  library("Sources/Server/PeerTransport", imports:
    "Base Compatibility Scheduling Actors TLS HTTP HTTP1 Observability RaftActor Configuration"),
  library("Sources/Server/Integrity", imports: """
    Base EtcdAPI Scheduling Actors HTTP Observability RaftActor Storage StoreActor Configuration
    DataDirectory PeerTransport SwiftProtobuf
    """),
  library("Sources/Server/Autopilot", imports:
    "Base Compatibility Observability RaftActor StoreActor Configuration PeerTransport"),
  library("Sources/Server/Bootstrap", imports: """
    Base Compatibility Actors TLS Observability RaftActor Storage StoreActor EtcdClient
    Configuration DataDirectory PeerTransport Integrity Autopilot
    """),
  library("Sources/Server/Diagnosis", unoptimised, imports: "Base Compatibility Usage"),
  library("Sources/Server/Profiling", imports: "Base HTTP CZlib CSampler"),
  library("Sources/Server/ClientAPI", imports: """
    Base EtcdAPI Compatibility Scheduling Actors TLS HTTP HTTP1 Observability RaftActor Storage
    Usage StoreActor Configuration Diagnosis COpenSSL SwiftProtobuf
    """),
  .target(name: "ApusWebAPI", dependencies: modules("""
    Base EtcdAPI Compatibility Scheduling Actors HTTP HTTP1 Observability RaftActor Storage Usage
    StoreActor Diagnosis Profiling ClientAPI SwiftProtobuf
    """),
    path: "Sources/Server/WebAPI", exclude: ["UI"], swiftSettings: common,
    plugins: ["ApusEmbedUI"]),
  library("Sources/Server/Member", imports: """
    Base EtcdAPI Compatibility Scheduling Actors TLS HTTP HTTP1 Observability RaftActor Storage
    Usage StoreActor EtcdClient Backup Configuration DataDirectory PeerTransport Integrity Autopilot
    Bootstrap Diagnosis ClientAPI WebAPI CProcess SwiftProtobuf
    """),
  library("Sources/Tools/CommandKit", imports: "Base Compatibility CCrash"),
  library("Sources/Tools/Certificates", unoptimised, imports: "Base TLS Configuration"),
  library("Sources/Tools/TCPGateway", unoptimised, imports:
    "Base Actors Observability Configuration CommandKit"),
  library("Sources/Tools/GRPCProxy", imports: """
    Base EtcdAPI Scheduling Actors TLS HTTP HTTP1 Observability EtcdClient Configuration CommandKit
    TCPGateway SwiftProtobuf Logging
    """),
  library("Sources/Tools/SnapshotCommands", imports: """
    Base Actors Observability RaftActor Storage StoreActor Backup Configuration DataDirectory
    CommandKit
    """),

  program("Sources/Server/apus", imports:
    "Base Observability Configuration ClientAPI Member CommandKit TCPGateway GRPCProxy CCrash"),
  program("Sources/Tools/apusctl", imports: """
    Base EtcdAPI Actors TLS HTTP HTTP1 Storage Usage StoreActor EtcdClient Backup Diagnosis
    CommandKit SnapshotCommands CProcess SwiftProtobuf
    """),
  program("Sources/Tools/apusutl", imports: """
    Base EtcdAPI Compatibility Actors TLS Observability RaftActor Storage StoreActor Backup
    Configuration DataDirectory PeerTransport CommandKit Certificates SnapshotCommands CZlib
    SwiftProtobuf
    """),
  program("Sources/launcher", unoptimised, imports: """
    Base EtcdAPI Actors TLS HTTP HTTP1 Observability EtcdClient Configuration Certificates CProcess
    CCrash SwiftProtobuf ArgumentParser
    """),
  program("Sources/Tools/apus-bench", imports:
    "Base EtcdAPI Actors TLS HTTP EtcdClient CCrash ArgumentParser Histogram"),

  library("Tests/Programs/Simulation", imports: """
    Base EtcdAPI Compatibility Scheduling Actors HTTP Observability RaftActor Storage Usage
    StoreActor Backup Configuration DataDirectory PeerTransport Integrity Autopilot Bootstrap
    ClientAPI WebAPI SwiftProtobuf
    """),
  program("Tests/Programs/simulate", imports: "Base Simulation ArgumentParser"),
  program("Tests/Programs/fuzz", imports: """
    Base EtcdAPI HTTP HTTP1 RaftActor Storage StoreActor EtcdClient Backup Configuration WebAPI
    Simulation SwiftProtobuf ArgumentParser
    """),
  program("Tests/Programs/hot-paths", imports:
    "Base EtcdAPI HTTP StoreActor EtcdClient SwiftProtobuf"),
  program("Tests/Programs/client-examples", imports: "EtcdClient Logging"),

  .target(name: "ApusTestSupport", dependencies: modules("Base Actors"),
    path: "Tests/Unit/Support", swiftSettings: common),
  tests("BaseTests", imports: "Base EtcdAPI SwiftProtobuf"),
  tests("CompatibilityTests", imports: "Base Compatibility"),
  tests("YAMLTests", imports: "YAML"),
  tests("ActorsTests", imports: "Base Actors"),
  tests("SchedulingTests", imports: "Base Scheduling"),
  tests("TLSTests", imports: "Base Actors TLS"),
  tests("HTTPTests", imports: "Base Scheduling HTTP HTTP1 TestSupport CNGHTTP2"),
  tests("HTTP1Tests", imports: "Base HTTP HTTP1"),
  tests("RaftActorTests", imports: "Base Actors RaftActor TestSupport"),
  tests("StorageTests", imports: "Base RaftActor Storage StoreActor TestSupport"),
  tests("StoreActorTests", imports: """
    Base EtcdAPI Compatibility Scheduling Actors RaftActor Storage Usage StoreActor TestSupport
    SwiftProtobuf
    """),
  tests("UsageTests", imports: "Base Usage"),
  tests("BackupTests", imports: "Base RaftActor Storage StoreActor Backup"),
  tests("ObservabilityTests", imports: "Base Observability"),
  tests("ConfigurationTests", imports: "Base Actors Observability Configuration"),
  tests("TCPGatewayTests", imports: "Actors TCPGateway"),
  tests("DataDirectoryTests", imports:
    "Base RaftActor Storage StoreActor Configuration DataDirectory"),
  tests("AutopilotTests", imports: "Base RaftActor StoreActor PeerTransport Autopilot"),
  tests("PeerTransportTests", imports:
    "Base Compatibility Actors HTTP HTTP1 Observability RaftActor PeerTransport TestSupport"),
  tests("ClientAPITests", imports: """
    Base EtcdAPI Compatibility Scheduling Actors HTTP HTTP1 Observability RaftActor Storage Usage
    StoreActor Configuration ClientAPI WebAPI TestSupport SwiftProtobuf
    """),
  tests("IntegrityTests", imports: "Base HTTP StoreActor PeerTransport Integrity TestSupport"),
  tests("BootstrapTests", imports: """
    Base Compatibility Actors HTTP Observability RaftActor Storage StoreActor Configuration
    DataDirectory PeerTransport Integrity Autopilot Bootstrap
    """),
  tests("MemberTests", imports:
    "Base Compatibility Actors Observability RaftActor StoreActor Diagnosis ClientAPI Member"),
  tests("EtcdClientTests", imports:
    "Base EtcdAPI Actors HTTP EtcdClient TestSupport SwiftProtobuf Logging"),
  tests("DiagnosisTests", imports: "Base Usage Diagnosis"),
  tests("ProfilingTests", imports: "Profiling"),
  tests("ApusctlTests", imports: "Base EtcdAPI Actors EtcdClient CommandKit apusctl"),
  tests("SnapshotCommandsTests", imports: "Configuration CommandKit SnapshotCommands"),
  tests("ApusutlTests", imports: "Base RaftActor Storage StoreActor Backup CommandKit apusutl"),
  tests("SimulationTests", imports: "Base RaftActor StoreActor Simulation"),
  tests("launcherTests", imports: "Base Actors Configuration launcher TestSupport ArgumentParser"),
]

let package = Package(
  name: "Apus",
  products: [.library(name: "EtcdClient", targets: ["EtcdClient"])]
    + ["apus", "apusctl", "apusutl", "launcher", "apus-bench"].map {
      .executable(name: $0, targets: [targetName($0)])
    },
  traits: Set(integrations.map(\.trait)),
  dependencies: [
    // No exact versions, because a package that imports EtcdClient inherits every requirement here.
    .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0"),
    .package(url: "https://github.com/apple/swift-log", from: "1.6.0"),
    .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
    .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
  ],
  targets: targets)

// `swift build` makes all there is, or one product at a time, and links all test targets into one
// program. So the scripts reduce the package to the targets or folders that they name, and their
// dependencies.
if let wanted = Context.environment["APUS_TARGETS"]?.split(separator: " "), !wanted.isEmpty {
  var needed = Set(wanted.map(String.init).flatMap { [$0, targetName($0)] })
  // Targets are listed after their dependencies, so one pass from the end finds them all.
  for target in package.targets.reversed() where needed.contains(target.name) {
    for case .byNameItem(let name, _) in target.dependencies { needed.insert(name) }
    for case .plugin(let name, _) in target.plugins ?? [] { needed.insert(name) }
  }
  package.targets.removeAll { !needed.contains($0.name) }
  package.products.removeAll { !needed.contains($0.name) }
}

// This follows the reduction, because SwiftPM does fetch a package that no target names.
if let client = package.targets.first(where: { $0.name == "EtcdClient" }) {
  for (trait, owner, name, oldest) in integrations {
    package.dependencies.append(.package(url: "https://github.com/\(owner)/\(name)", from: oldest))
    client.dependencies.append(
      .product(name: trait.name, package: name, condition: .when(traits: [trait.name])))
  }
}
