// swift-tools-version: 6.2
import PackageDescription

let package = Package(
  name: "scheduler",
  dependencies: [
    // Outside this repository, name its URL and a version instead of the path.
    .package(
      name: "apus", path: "../..", traits: ["Configuration", "ServiceLifecycle", "Tracing"]),
    .package(url: "https://github.com/apple/swift-configuration", from: "1.4.0"),
    .package(url: "https://github.com/apple/swift-log", from: "1.6.0"),
    .package(url: "https://github.com/hummingbird-project/hummingbird", from: "2.28.1"),
    .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
  ],
  targets: [
    .executableTarget(
      name: "scheduler",
      dependencies: [
        .product(name: "EtcdClient", package: "apus"),
        .product(name: "Configuration", package: "swift-configuration"),
        .product(name: "Logging", package: "swift-log"),
        .product(name: "Hummingbird", package: "hummingbird"),
        .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
      ])
  ])
