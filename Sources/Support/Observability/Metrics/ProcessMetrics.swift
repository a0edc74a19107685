import ApusBase
import Glibc
import Synchronization

/// What the kernel knows about this process, read from /proc at each scrape.
public enum ProcessMetrics {
  public static func register(in registry: MetricsRegistry) {
    let ticks = Double(sysconf(Int32(_SC_CLK_TCK)))
    let page = Double(sysconf(Int32(_SC_PAGESIZE)))
    registry.computed(
      "process_cpu_seconds_total", "Total user and system CPU time spent in seconds.",
      kind: .counter
    ) { stat().map { Double($0.cpuTicks) / ticks } }
    registry.computed(
      "process_resident_memory_bytes", "Resident memory size in bytes.", kind: .gauge
    ) { stat().map { Double($0.residentPages) * page } }
    registry.computed(
      "process_virtual_memory_bytes", "Virtual memory size in bytes.", kind: .gauge
    ) { stat().map { Double($0.virtualBytes) } }
    registry.computed(
      "process_virtual_memory_max_bytes",
      "Maximum amount of virtual memory available in bytes.", kind: .gauge
    ) { limit(RLIMIT_AS) }
    let start = startTime(ticksPerSecond: ticks)
    registry.computed(
      "process_start_time_seconds",
      "Start time of the process since unix epoch in seconds.", kind: .gauge
    ) { start }
    // Counting can be slow, so the first of the two gauges in a scrape leaves its count to the other.
    let counted = Mutex<Double??>(.none)
    for (used, most) in [("process_open_fds", "process_max_fds"), ("os_fd_used", "os_fd_limit")] {
      registry.computed(used, "Number of open file descriptors.", kind: .gauge) {
        counted.withLock { count in
          if let first = count.take() { return first }
          let fresh = openDescriptors().map(Double.init)
          count = .some(fresh)
          return fresh
        }
      }
      registry.computed(most, "Maximum number of open file descriptors.", kind: .gauge) {
        limit(RLIMIT_NOFILE)
      }
    }
  }

  /// The fields of `/proc/self/stat` that are exported.
  public struct Stat: Equatable {
    public var cpuTicks: UInt64
    public var startTicks: UInt64
    public var virtualBytes: UInt64
    public var residentPages: UInt64

    /// The second field, the program's name, may hold blanks and brackets; the rest follows the
    /// last closing one.
    public init?(_ text: String) {
      guard let bracket = text.lastIndex(of: ")") else { return nil }
      let fields = text[text.index(after: bracket)...].split(whereSeparator: \.isWhitespace)
      guard fields.count > 21, let user = UInt64(fields[11]), let system = UInt64(fields[12]),
        let start = UInt64(fields[19]), let virtual = UInt64(fields[20]),
        let resident = UInt64(fields[21])
      else { return nil }
      cpuTicks = user + system
      startTicks = start
      virtualBytes = virtual
      residentPages = resident
    }
  }

  private static func stat() -> Stat? { read("/proc/self/stat").flatMap(Stat.init) }

  /// The boot time plus the process's own start after it.
  private static func startTime(ticksPerSecond: Double) -> Double? {
    guard let stat = stat(), let boot = read("/proc/stat").flatMap(bootTime) else { return nil }
    return Double(boot) + Double(stat.startTicks) / ticksPerSecond
  }

  static func bootTime(_ text: String) -> UInt64? {
    for line in text.split(separator: "\n") where line.hasPrefix("btime ") {
      return UInt64(line.dropFirst(6))
    }
    return nil
  }

  static func limit(_ resource: __rlimit_resource) -> Double? {
    var limit = rlimit()
    guard getrlimit(__rlimit_resource_t(resource.rawValue), &limit) == 0 else { return nil }
    return Double(limit.rlim_cur)
  }

  public static func openDescriptors() -> Int? {
    // Since Linux 6.2, the folder's size is that number, and before it is 0 ("/proc/<pid>/fd" in
    // the kernel's Documentation/filesystems/proc.rst).
    let folder = "/proc/self/fd"
    if let size = try? FileStatus(folder)?.byteCount, size > 0 { return size }
    // The listing includes its own descriptor.
    return (try? Directory.names(folder)).map { $0.count - 1 }
  }

  /// The text of a file that has no size, as those below /proc; nil if it cannot be read.
  public static func read(_ path: String) -> String? {
    (try? WholeFile.read(path)).map { String(decoding: $0, as: UTF8.self) }
  }
}
