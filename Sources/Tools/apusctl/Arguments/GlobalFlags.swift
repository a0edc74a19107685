// The flags that every command has, and the variables that stand for them.

import ApusCommandKit

enum GlobalFlags {
  static let all: [FlagSpec] = [
    FlagSpec(
      "auth-jwt-token", .string, "",
      "send this JSON Web Token instead of logging in with --user"),
    FlagSpec("cacert", .string, "", "verify server certificates with this CA bundle"),
    FlagSpec("cert", .string, "", "identify this client with this certificate file"),
    FlagSpec("command-timeout", .duration, "5s", "how long to wait for a response"),
    FlagSpec("debug", .bool, "false", "print the effective client settings to standard error"),
    FlagSpec("dial-timeout", .duration, "2s", "how long to wait for a connection"),
    FlagSpec(
      "discovery-srv", .string, "", short: "d",
      "domain to query for SRV records that describe the members"
    ),
    FlagSpec(
      "discovery-srv-name", .string, "", "suffix of the SRV service name for DNS discovery"),
    FlagSpec("endpoints", .list, "127.0.0.1:2379", "addresses of the members, host:port or URL"),
    FlagSpec("hex", .bool, "false", "print keys and values in hexadecimal"),
    FlagSpec(
      "insecure-discovery", .bool, "true",
      "also use discovered members without TLS; with --cacert or --cert, only if given"),
    FlagSpec(
      "insecure-skip-tls-verify", .bool, "false",
      "skip verification of server certificates (insecure)"),
    FlagSpec(
      "insecure-transport", .bool, "true",
      "connect without TLS, unless a certificate or the URL asks for it"),
    FlagSpec(
      "keepalive-time", .duration, "2s", "ping a connection that has been silent for this long"),
    FlagSpec(
      "keepalive-timeout", .duration, "6s",
      "close a connection whose ping has no reply after this long"),
    FlagSpec("key", .string, "", "key file of the client certificate"),
    FlagSpec("max-recv-bytes", .size, "0", "maximum size of a response in bytes; 0 means 2 GiB"),
    FlagSpec("max-request-bytes", .size, "0", "maximum size of a request in bytes; 0 means 2 MiB"),
    FlagSpec(
      "password", .string, "",
      "password of --user, which is then only a name"
    ),
    FlagSpec(
      "user", .string, "",
      "log in as NAME or NAME:PASSWORD; a missing password is prompted for"),
    FlagSpec(
      "write-out", .string, "simple", short: "w",
      values: ["fields", "json", "protobuf", "simple", "table"],
      "output format: fields, json, protobuf, simple, table"),
  ]

  static func variable(_ flag: String) -> String {
    "ETCDCTL_" + flag.uppercased().map { $0 == "-" ? "_" : String($0) }.joined()
  }

  /// Fills the flags that were not given from the environment.
  ///
  /// - Parameter known: other variables that the command reads itself.
  /// - Returns: what is to be said about variables that are not used.
  static func apply(
    _ environment: [String: String], to flags: inout FlagValues, known: [String]
  ) -> [EnvironmentRemark] {
    var used: Set<String> = Set(known)
    // etcdctl up to 3.5 chose its API by this one, so that it stands in many profiles and scripts.
    if ["", "3"].contains(environment["ETCDCTL_API"]) { used.insert("ETCDCTL_API") }
    var remarks: [EnvironmentRemark] = []
    // The password in the environment belongs to the user in the environment.
    let replacesUser =
      flags.isSet("user")
      && environment[variable("user")].map { $0 != flags.string("user") } == true
    for flag in all {
      let name = variable(flag.name)
      guard let value = environment[name] else { continue }
      used.insert(name)
      let isOverridden = flags.isSet(flag.name) || flag.name == "password" && replacesUser
      guard !value.isEmpty, !isOverridden else { continue }
      do throws(FlagError) {
        try flags.set(flag.name, spelled(value, flag.kind))
      } catch {
        // etcdctl goes on, too.
        remarks.append(
          .init(
            message: "invalid environment variable; using the default: \(error.description)",
            variable: "\(name)=\(value)"))
      }
    }
    return remarks
      + environment.keys.filter { $0.hasPrefix("ETCDCTL_") && !used.contains($0) }.sorted().map {
        // An unknown variable may hold a secret.
        .init(message: "unrecognized environment variable", variable: $0)
      }
  }

  /// A time without a unit is meant in seconds: no script that works with etcdctl, which takes it for none, shall
  /// fail for it.
  private static func spelled(_ value: String, _ kind: FlagSpec.Kind) -> String {
    kind == .duration && UInt32(value) != nil ? value + "s" : value
  }
}

/// A warning about one variable.
struct EnvironmentRemark: Equatable {
  let message: String
  /// `NAME`, or `NAME=value`
  let variable: String
}
