import Glibc

/// How many files and sockets the process may have open.
public enum DescriptorLimit {
  private static let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)

  /// Descriptors that no listener takes. They are left for the WAL, the store and outgoing
  /// connections.
  public static let reservedForFiles = 48
  /// Descriptors that client listeners leave: those above, and as many again for peers and probes.
  public static var reservedFromClients: Int { 2 * reservedForFiles + reservedForLeases }
  /// Connections on which a follower forwards keepalives to a leader that takes no batches. All
  /// followers together must stay below the 1,024 connections that an Apus leader accepts.
  public static var leaseConnectionsMax: Int { min(240, Int(clamping: current ?? 1024) / 32) }
  /// The reserve for peers covers the 32 lease connections of the usual limit of 1,024. These are
  /// the further ones of a higher limit.
  public static var reservedForLeases: Int { max(0, leaseConnectionsMax - 32) }

  /// The current soft limit, or nil if it cannot be read.
  public static var current: UInt64? {
    var limit = rlimit()
    return getrlimit(resource, &limit) == 0 ? UInt64(limit.rlim_cur) : nil
  }

  /// Raises the soft limit to the hard limit.
  public static func raise() {
    var limit = rlimit()
    guard getrlimit(resource, &limit) == 0 else { return }
    limit.rlim_cur = limit.rlim_max
    _ = setrlimit(resource, &limit)
  }
}
