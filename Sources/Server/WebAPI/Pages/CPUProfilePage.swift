import ApusActors
import ApusBase
import ApusClientAPI
import ApusProfiling
import Synchronization

/// Serves `/debug/pprof/profile`. Sampling and naming run on a thread of their own.
final class CPUProfilePage: HTTPRequestHandler {
  private static let secondsDefault = 30
  /// Limited because the endpoint needs no login, and one profile blocks all others.
  private static let secondsMax = 3600

  /// The state that all servers of the process share.
  private struct Profiler {
    /// The first profile starts it.
    var thread: ThreadExecutor?
    /// The number of the request whose profile is being recorded.
    var request: Int?
    var requestCount = 0
  }

  private static let profiler = Mutex(Profiler())

  private let server: ServerHandle
  private var running: HTTPExchange?

  init(_ server: ServerHandle) { self.server = server }

  /// The default and the refusal of a second profile are those of Go's `net/http/pprof.Profile`.
  func serve(_ exchange: HTTPExchange) {
    let given = exchange.queryValues(of: "seconds").first.flatMap { Int($0) } ?? 0
    let seconds = given > 0 ? given : Self.secondsDefault
    guard seconds <= Self.secondsMax else {
      return exchange.respond(
        PageResponse(profileError: 400, "apus: seconds must be at most \(Self.secondsMax)"))
    }
    do {
      guard let (thread, request) = try Self.claimThread() else {
        return exchange.respond(Self.failure("cpu profiling already in use"))
      }
      running = exchange
      exchange.handler = self
      let finish = server.completion { [self] (response: PageResponse?) in
        if running === exchange, let response { release()?.respond(response) }
      }
      thread.execute { finish(Self.record(request, for: .seconds(seconds))) }
    } catch {
      exchange.respond(Self.failure("\(error)"))
    }
  }

  /// Ends a running profile, because the member would wait for it.
  func shutDown() {
    release()?.respond(PageResponse(profileError: 503, "apus: the member is stopping"))
  }

  /// Returns nil while another profile is being recorded.
  private static func claimThread() throws -> (ThreadExecutor, request: Int)? {
    try profiler.withLock {
      guard $0.request == nil else { return nil }
      let thread = try $0.thread ?? ThreadExecutor(name: "apus-profile")
      $0.requestCount += 1
      ($0.thread, $0.request) = (thread, $0.requestCount)
      return (thread, $0.requestCount)
    }
  }

  /// Stops the sampling, and returns the exchange that has waited for it.
  private func release() -> HTTPExchange? {
    guard let exchange = running.take() else { return nil }
    Self.profiler.withLock { $0.request = nil }
    return exchange
  }

  /// Returns nil if the request was released meanwhile.
  private static func record(_ request: Int, for duration: Duration) -> PageResponse? {
    do throws(SystemCallError) {
      return try CPUSampler.profile(for: duration) { profiler.withLock { $0.request == request } }
        .map { PageResponse(profile: $0.encoded()) }
    } catch {
      return failure("\(error)")
    }
  }

  private static func failure(_ reason: String) -> PageResponse {
    PageResponse(profileError: 500, "Could not enable CPU profiling: \(reason)")
  }

  // MARK: - HTTPRequestHandler

  var mayLast: Bool { true }
  func gone() { _ = release() }
  func received(_ bytes: UnsafeRawBufferPointer) {}
  func ended() {}
  func writable() {}
}
