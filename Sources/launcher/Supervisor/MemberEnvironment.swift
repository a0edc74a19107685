import ApusConfiguration

/// What a member finds in its environment.
enum MemberEnvironment {
  /// By default glibc caches seven freed blocks of each size per thread, but a member frees hundreds
  /// at once. glibc reads this variable when a process starts, so the member cannot set it itself.
  private static let heapSettings = "GLIBC_TUNABLES=glibc.malloc.tcache_count=1000"

  private static let spacePolicy = FlagTable.environmentName(of: "space-policy") + "=auto"

  /// The environment of a member: this one's without variables that would contradict its flags, and with settings
  /// of ours unless somebody has made them. Not as flags, for etcd passes over variables that it does not know.
  ///
  /// A member refuses to start if a flag stands on its command line and in its environment too.
  /// - Parameters:
  ///   - environment: `KEY=value` strings.
  ///   - arguments: the member's, a word each: `--name=m1`.
  ///   - makesRoom: whether the cluster's members see to their stores' space themselves.
  static func entries(
    from environment: [String], arguments: [String], makesRoom: Bool
  ) -> [String] {
    let taken = arguments.map { argument in
      FlagTable.environmentName(of: String(argument.dropFirst(2).prefix { $0 != "=" }))
    }
    let kept = environment.filter { entry in
      let key = String(entry.prefix { $0 != "=" })
      return key != "ETCD_CONFIG_FILE" && !taken.contains(key)
    }
    let ours = [heapSettings] + (makesRoom ? [spacePolicy] : [])
    return kept
      + ours.filter { setting in
        let key = setting.prefix { $0 != "=" }
        return !taken.contains(String(key)) && !kept.contains { $0.hasPrefix(key + "=") }
      }
  }
}
