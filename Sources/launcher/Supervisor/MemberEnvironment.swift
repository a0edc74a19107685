import ApusConfiguration

/// What a member finds in its environment.
enum MemberEnvironment {
  /// By default glibc caches seven freed blocks of each size per thread, but a member frees hundreds
  /// at once. glibc reads this variable when a process starts, so the member cannot set it itself.
  private static let heapSettings = "GLIBC_TUNABLES=glibc.malloc.tcache_count=1000"

  private static let spacePolicy = FlagTable.environmentName(of: "space-policy") + "=auto"

  /// The launcher's environment, with our defaults, and without variables that would contradict the
  /// member's flags. The defaults are variables because etcd ignores those that it does not know.
  ///
  /// A member refuses to start if a flag stands on its command line and in its environment too.
  /// - Parameters:
  ///   - environment: `KEY=value` strings.
  ///   - arguments: the member's, a word each: `--name=m1`.
  static func entries(from environment: [String], arguments: [String]) -> [String] {
    let taken = arguments.map { argument in
      FlagTable.environmentName(of: String(argument.dropFirst(2).prefix { $0 != "=" }))
    }
    let kept = environment.filter { entry in
      let key = String(entry.prefix { $0 != "=" })
      return key != "ETCD_CONFIG_FILE" && !taken.contains(key)
    }
    return kept
      + [heapSettings, spacePolicy].filter { setting in
        let key = setting.prefix { $0 != "=" }
        return !taken.contains(String(key)) && !kept.contains { $0.hasPrefix(key + "=") }
      }
  }
}
