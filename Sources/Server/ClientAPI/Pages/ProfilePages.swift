import ApusBase
import ApusHTTP
import ApusObservability
import FoundationEssentials
import Glibc

/// Go's profiles, as far as a program that is not written in Go has them.
enum ProfilePages {
  private static let text = "text/plain; charset=utf-8"

  /// - Parameter name: what follows `/debug/pprof/`.
  static func page(_ name: String) -> PageResponse {
    switch name {
    case "": PageResponse(status: 200, contentType: text, body: index)
    case "cmdline":
      PageResponse(
        status: 200, contentType: text,
        body: ProcessArguments.all.joined(separator: "\0"))
    case "threadcreate": PageResponse(status: 200, contentType: text, body: threads)
    case "heap", "allocs": PageResponse(status: 200, contentType: text, body: heap)
    case "profile", "trace", "goroutine", "block", "mutex", "symbol":
      PageResponse(
        error: 501,
        "apus: there is no \(name) profile, because Apus is not a Go program. Use perf or gdb on "
          + "process \(getpid()).")
    default:
      PageResponse(error: 404, "Unknown profile", headers: [HTTPField("X-Go-Pprof", "1")])
    }
  }

  private static let index = """
    /debug/pprof/

    heap          memory statistics of the allocator
    threadcreate  threads with their names and CPU time
    cmdline       the command line of this process

    Go's runtime profiles (profile, trace, goroutine, block, mutex, symbol) are not available. Use
    perf or gdb instead.

    """

  /// What the kernel says of the process's memory.
  private static var heap: String {
    let lines = ProcessMetrics.read("/proc/self/status")?.split(separator: "\n") ?? []
    let memory = lines.filter { $0.hasPrefix("Vm") || $0.hasPrefix("Rss") }
    return "memory of the process\n" + memory.map { "\($0)\n" }.joined()
  }

  /// The fields of Go's `memstats` that mean something here: memory in use, and all that was asked of
  /// the system, bytes.
  static var memoryStatistics: String {
    let stat = ProcessMetrics.read("/proc/self/stat").flatMap { ProcessMetrics.Stat($0) }
    let resident = (stat?.residentPages ?? 0) * UInt64(sysconf(Int32(_SC_PAGESIZE)))
    return "{\"Alloc\":\(resident),\"Sys\":\(stat?.virtualBytes ?? 0)}"
  }

  /// One line per thread: id, name, CPU seconds.
  private static var threads: String {
    let folder = "/proc/self/task"
    let ticks = Double(sysconf(Int32(_SC_CLK_TCK)))
    let entries = (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []
    let ids = entries.compactMap { Int($0) }.sorted()
    let lines = ids.map { id in
      let stat = ProcessMetrics.read("\(folder)/\(id)/stat").flatMap { ProcessMetrics.Stat($0) }
      let name = ProcessMetrics.read("\(folder)/\(id)/comm") ?? "?\n"
      return "\(id) \(Double(stat?.cpuTicks ?? 0) / ticks) \(name)"
    }
    return "threadcreate profile: total \(ids.count)\n" + lines.joined()
  }
}
