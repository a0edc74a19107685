// The messages between the holder of a lock and the guardian of its command.

import Glibc

/// One end of a socket pair. The kernel closes the other end when its process dies, even by SIGKILL.
struct GuardianLink {
  enum Kind: Int64 {
    /// To the guardian: the command may run until this ``Instant``, in nanoseconds.
    case deadline
    /// To the guardian: send this signal to the command.
    case signal
    /// To the guardian: exit, and leave the remaining processes alone.
    case release
    /// From the guardian: the command has ended with this wait status.
    case ended
    /// From the guardian: the command could not be started because of this `errno`.
    case notStarted
    /// From the guardian: the deadline has passed.
    case expired
    /// The other end has been closed.
    case closed
  }

  let descriptor: Int32

  static func pair() -> (GuardianLink, GuardianLink)? {
    var ends: [Int32] = [0, 0]
    let type = Int32(SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue)
    guard socketpair(AF_UNIX, type, 0, &ends) == 0 else { return nil }
    return (GuardianLink(descriptor: ends[0]), GuardianLink(descriptor: ends[1]))
  }

  /// Never waits, because the other process may be stopped.
  func send(_ kind: Kind, _ value: Int64 = 0) {
    let message = [kind.rawValue, value]
    message.withUnsafeBytes {
      _ = Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL | MSG_DONTWAIT))
    }
  }

  /// Nil if no message arrives in time.
  func receive(milliseconds: Int32) -> (kind: Kind, value: Int64)? {
    var request = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    guard poll(&request, 1, milliseconds) > 0 else { return nil }
    var message: [Int64] = [0, 0]
    let count = message.withUnsafeMutableBytes { recv(descriptor, $0.baseAddress, $0.count, 0) }
    // ECONNRESET means that the other end left messages unread. Its own ones are still queued.
    if count < 0, errno == ECONNRESET || errno == EINTR { return nil }
    return count > 0 ? (Kind(rawValue: message[0]) ?? .closed, message[1]) : (.closed, 0)
  }
}
