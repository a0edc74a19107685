import ApusBase
import Glibc

/// The memory that this process may use before the kernel kills it.
public enum MemoryLimit {
  /// The machine's memory, or the lowest limit of the process's cgroup and its ancestors.
  ///
  /// libuv's `uv_get_constrained_memory` reads cgroup v2 only from 1.45 on, and no ancestors.
  public static var bytes: Int {
    let machine = sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE))
    let limit = cgroupLimit {
      (try? WholeFile.read($0)).map { String(decoding: $0, as: UTF8.self) }
    }
    return min(machine, limit ?? .max)
  }

  /// Lines of `/proc/self/cgroup` are `ID:CONTROLLERS:PATH`, without controllers in version 2
  /// (cgroups(7)). A container may see its own cgroup as the root of the mount although the path
  /// names a deeper one, so files that do not exist are skipped.
  static func cgroupLimit(reading read: (String) -> String?) -> Int? {
    var limits: [Int] = []
    for line in (read("/proc/self/cgroup") ?? "").split(separator: "\n") {
      let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
      guard fields.count == 3 else { continue }
      let isVersion2 = fields[1].isEmpty
      guard isVersion2 || fields[1].split(separator: ",").contains("memory") else { continue }
      let (mount, file) =
        isVersion2
        ? ("/sys/fs/cgroup", "memory.max") : ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
      let names = fields[2].split(separator: "/").map(String.init)
      for depth in 0...names.count {
        let text = read(([mount] + names.prefix(depth) + [file]).joined(separator: "/"))
        // The text is "max" where there is no limit.
        if let limit = text.flatMap({ Int($0.prefix { $0.isNumber }) }) { limits.append(limit) }
      }
    }
    return limits.min()
  }
}
