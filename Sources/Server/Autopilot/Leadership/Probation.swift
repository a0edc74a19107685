import ApusBase

/// Keeps the leadership away from a member that has given it up for being slow.
///
/// The leader's load may itself be the cause, for example under a CPU limit. Each member would then
/// recover as a follower, and the leadership would circle.
struct Probation: Sendable {
  private static let lengths: ClosedRange<Duration> = .seconds(60) ... .seconds(3600)

  private var length = Duration.zero
  private(set) var end = Instant.zero

  mutating func begin(now: Instant) {
    guard now >= end else { return }
    if now - end > Self.lengths.upperBound { length = .zero }
    length = min(max(length * 4, Self.lengths.lowerBound), Self.lengths.upperBound)
    end = now + length
  }
}
