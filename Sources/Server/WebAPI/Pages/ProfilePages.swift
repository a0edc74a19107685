import ApusBase
import ApusClientAPI
import ApusHTTP
import ApusObservability
import ApusProfiling
import ApusScheduling
import Glibc
import StoreActor

/// Go's profiles, as far as a program that is not written in Go has them.
struct ProfilePages {
  /// Between the measurements that ``KeyIndex`` gives.
  private static let indexBytesPerKey = 100

  let server: ServerHandle
  let cpu: CPUProfilePage

  /// - Parameter name: what follows `/debug/pprof/`.
  func serve(_ exchange: HTTPExchange, name: String) {
    if name == "profile" { return cpu.serve(exchange) }
    let debug = exchange.queryValues(of: "debug").first.flatMap { Int($0) } ?? 0
    exchange.respond(page(name, asText: debug != 0))
  }

  private func page(_ name: String, asText: Bool) -> PageResponse {
    switch name {
    case "": text(Self.index)
    case "cmdline": text(server.settings.http.commandLine.joined(separator: "\0"))
    case "heap", "allocs": asText ? text(memoryText) : PageResponse(profile: memory.encoded())
    case "goroutine" where !asText: PageResponse(profile: threadProfile.encoded())
    case "goroutine", "threadcreate": text("\(name) profile: \(threadText)")
    case "block", "mutex":
      asText ? text(Self.noWaits + "\n") : PageResponse(profile: waits.encoded())
    // Profiles have names instead of addresses, so there is nothing to look up.
    case "symbol": text("num_symbols: 0\n")
    case "trace":
      PageResponse(
        profileError: 501,
        "apus: there is no execution trace, because Apus is not a Go program. Take a CPU profile.")
    default: PageResponse(profileError: 404, "Unknown profile")
    }
  }

  private func text(_ body: String) -> PageResponse {
    PageResponse(status: 200, contentType: "text/plain; charset=utf-8", body: body)
  }

  private static let index = """
    /debug/pprof/

    For go tool pprof:
    profile       CPU time by function, for 30 seconds or for ?seconds=N
    heap, allocs  resident memory by its use
    goroutine     threads by name
    block, mutex  always empty

    As text:
    heap?debug=1  the kernel's memory statistics
    threadcreate  threads with their names and CPU time
    cmdline       the command line of this process

    """

  // MARK: - Memory

  /// Divides the resident memory by counters that the member keeps anyway. Asking the allocator, or
  /// reading `/proc/self/smaps`, would block other threads for longer the more memory there is.
  private var memory: Profile {
    let budget = server.settings.memory
    let events = budget.events.used
    let uses: [(name: String, bytes: Int)] = [
      ("incoming requests", budget.incoming.used + budget.overflow.used),
      ("queued requests", budget.queued.used),
      ("unsent responses", budget.responses.used - events),
      ("unsent watch events", events),
      ("backup buffer", Int(clamping: server.metrics.backup.bufferedBytes.value)),
      ("key index (estimated)", server.storeStatus.keyCount * Self.indexBytesPerKey),
      ("other memory", .max),
    ]
    var rest = ProcessMemory.ownBytes ?? 0
    var samples = [Profile.Sample(["mapped files"], [Int(clamping: Self.sizes.resident) - rest])]
    for use in uses where use.bytes > 0 {
      // Memory is counted when it is reserved, which may be before it is resident.
      let bytes = min(use.bytes, rest)
      samples.append(Profile.Sample([use.name, "anonymous memory"], [bytes]))
      rest -= bytes
    }
    return Profile(of: ("inuse_space", "bytes"), samples: samples)
  }

  /// What the kernel says of the process's memory.
  private var memoryText: String {
    let lines = ProcessMetrics.read("/proc/self/status")?.split(separator: "\n") ?? []
    let memory = lines.filter { $0.hasPrefix("Vm") || $0.hasPrefix("Rss") }
    return "memory of the process\n" + memory.map { "\($0)\n" }.joined()
  }

  /// The fields of Go's `memstats` that have a meaning here: resident and virtual bytes.
  static var memoryStatistics: String {
    let (resident, virtual) = sizes
    return "{\"Alloc\":\(resident),\"Sys\":\(virtual)}"
  }

  private static var sizes: (resident: UInt64, virtual: UInt64) {
    let stat = ProcessMetrics.read("/proc/self/stat").flatMap { ProcessMetrics.Stat($0) }
    return ((stat?.residentPages ?? 0) * UInt64(getpagesize()), stat?.virtualBytes ?? 0)
  }

  // MARK: - Threads

  private static let noWaits = "Apus does not sample waits. Its log shows those of slow requests."

  private var waits: Profile {
    Profile(of: ("contentions", "count"), ("delay", "nanoseconds"), comment: Self.noWaits)
  }

  private var threads: [ProcessThread] { (try? ProcessThread.all()) ?? [] }

  private var threadProfile: Profile {
    Profile(of: ("goroutine", "count"), samples: threads.map { Profile.Sample([$0.name], [1]) })
  }

  /// One line per thread: id, CPU seconds, name.
  private var threadText: String {
    let ticks = Double(sysconf(Int32(_SC_CLK_TCK)))
    let lines = threads.map { thread in
      let stat = ProcessMetrics.read("\(thread.path)/stat").flatMap { ProcessMetrics.Stat($0) }
      return "\(thread.id) \(Double(stat?.cpuTicks ?? 0) / ticks) \(thread.name)\n"
    }
    return "total \(lines.count)\n" + lines.joined()
  }
}

extension PageResponse {
  init(profile: Bytes) {
    self.init(status: 200, contentType: "application/octet-stream", bytes: profile)
  }

  /// `go tool pprof` shows the text of an error only if it has this header.
  init(profileError status: Int, _ text: String) {
    self.init(error: status, text, headers: [HTTPField("X-Go-Pprof", "1")])
  }
}
