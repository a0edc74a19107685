import ApusActors
import ApusBase
import ApusProfiling
import Synchronization

/// Serves `/debug/pprof/profile`. Sampling and naming run on a thread of their own.
final class CPUProfilePage: HTTPRequestHandler {
  private static let secondsDefault = 30
  /// The page needs no login, and one profile keeps all others out.
  private static let secondsMax = 3600

  /// The state that all servers of the process share.
  private struct Profiler {
    /// The first profile starts it.
    var thread: ThreadExecutor?
    /// The request whose profile is wanted.
    var request: UInt64?
  }

  private static let profiler = Mutex(Profiler())

  private let pipeline: RequestPipeline
  private let inbox: Inbox<ServerInput>
  private var running: (id: UInt64, exchange: HTTPExchange)?

  init(_ pipeline: RequestPipeline, inbox: Inbox<ServerInput>) {
    self.pipeline = pipeline
    self.inbox = inbox
  }

  /// The default and the refusal of a second profile are those of Go's `net/http/pprof.Profile`.
  func serve(_ exchange: HTTPExchange) {
    let given = exchange.queryValues(of: "seconds").first.flatMap { Int($0) } ?? 0
    let seconds = given > 0 ? given : Self.secondsDefault
    guard seconds <= Self.secondsMax else {
      return exchange.respond(
        PageResponse(profileError: 400, "apus: seconds must be at most \(Self.secondsMax)"))
    }
    let id = pipeline.member.ids.next()
    do {
      guard let thread = try Self.claimThread(for: id) else {
        return exchange.respond(Self.failure("cpu profiling already in use"))
      }
      running = (id, exchange)
      exchange.handler = self
      thread.execute { [inbox] in Self.record(id, for: .seconds(seconds), to: inbox) }
    } catch {
      exchange.respond(Self.failure("\(error)"))
    }
  }

  func recorded(_ id: UInt64, _ result: Result<Bytes, SystemCallError>) {
    guard running?.id == id else { return }
    switch result {
    case .success(let bytes): release()?.respond(PageResponse(profile: bytes))
    case .failure(let error): release()?.respond(Self.failure("\(error)"))
    }
  }

  /// Ends a running profile, because the member would wait for it.
  func shutDown() {
    release()?.respond(PageResponse(profileError: 503, "apus: the member is stopping"))
  }

  /// Nil while another profile is wanted.
  private static func claimThread(for id: UInt64) throws -> ThreadExecutor? {
    try profiler.withLock {
      guard $0.request == nil else { return nil }
      if $0.thread == nil { $0.thread = try ThreadExecutor(name: "apus-profile") }
      $0.request = id
      return $0.thread
    }
  }

  /// Stops the sampling, and returns the exchange that has waited for it.
  private func release() -> HTTPExchange? {
    guard let exchange = running.take()?.exchange else { return nil }
    Self.profiler.withLock { $0.request = nil }
    return exchange
  }

  private static func record(_ id: UInt64, for duration: Duration, to inbox: Inbox<ServerInput>) {
    do throws(SystemCallError) {
      let profile = try CPUSampler.profile(for: duration) { profiler.withLock { $0.request == id } }
      if let profile { inbox.send(.profiled(id: id, .success(profile.encoded()))) }
    } catch {
      inbox.send(.profiled(id: id, .failure(error)))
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
