import ApusActors
import ApusBase

/// Handshakes that have work to do, a little of it per turn of the loop: a storm of new connections
/// must not hold up those that are there, nor the heartbeats of the member.
final class HandshakeQueue {
  private static let timePerTurn = Duration.milliseconds(1)...Duration.milliseconds(20)

  private let loop: EventLoop
  private var waiting: ArraySlice<() -> Void> = []
  private var timer: LoopTimer?
  private var waitingSince = Instant.zero

  init(loop: EventLoop) { self.loop = loop }

  /// - Parameter step: called once, after those that were added before.
  func add(_ step: @escaping () -> Void) {
    if waiting.isEmpty { waitingSince = .now }
    waiting.append(step)
    let timer = timer ?? LoopTimer(loop: loop) { [weak self] in self?.work() }
    self.timer = timer
    // The timer counts as armed while its callback runs, which drains the queue.
    if !timer.isArmed { timer.schedule(after: .zero) }
  }

  private func work() {
    // Handshakes get half as much time as the rest of the loop has just had. With a fixed time for
    // each turn, those of a busy member would all time out.
    let (now, limits) = (Instant.now, Self.timePerTurn)
    let end = now + min(max((now - waitingSince) / 2, limits.lowerBound), limits.upperBound)
    defer { waitingSince = .now }
    repeat {
      guard let step = waiting.popFirst() else { return }
      step()
    } while Instant.now < end
    // Without a delay, the timer would fire before sockets are looked at.
    if !waiting.isEmpty { timer?.schedule(after: .milliseconds(1)) }
  }
}
