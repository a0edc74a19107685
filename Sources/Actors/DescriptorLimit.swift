import Glibc

/// How many files and sockets the process may have open.
public enum DescriptorLimit {
  private static let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)

  /// Descriptors that no listener takes. They are left for the WAL, the store and outgoing
  /// connections.
  public static let reservedForFiles = 48
  /// Descriptors that client listeners leave: those above, and as many again for peers and probes.
  public static let reservedFromClients = 2 * reservedForFiles

  /// The limit that holds; nil if the system does not say.
  public static var current: UInt64? {
    var limit = rlimit()
    return getrlimit(resource, &limit) == 0 ? UInt64(limit.rlim_cur) : nil
  }

  /// Raises it as far as this process may.
  public static func raise() {
    var limit = rlimit()
    guard getrlimit(resource, &limit) == 0 else { return }
    limit.rlim_cur = limit.rlim_max
    _ = setrlimit(resource, &limit)
  }
}
