// Shares a bounded part of each event loop iteration among the sockets of clients.

import ApusBase
import ApusScheduling
import CApusLibUV
import Glibc

/// Reads sockets in turn, for a limited time per iteration. What is not read waits in the kernel,
/// where it delays neither timers, nor peers, nor responses.
///
/// libuv reads every ready socket before it returns. So these sockets are in an edge-triggered epoll
/// set of their own, which costs nothing while they wait (epoll(7), "Starvation").
final class Intake {
  private final class Source {
    /// Nil once it has been removed.
    var connection: StreamConnection?
    var isQueued = false
    var isLight = true
    /// Adapts, so that one read takes about ``Limits/readTimePerTurn`` at most.
    var readBytes = 16 << 10
  }

  /// A socket that brings less than this carries window updates, keepalives or single small requests.
  private static let readBytesMin = 512

  private let descriptor: Int32
  private let handle = UnsafeMutablePointer<uv_poll_t>.allocate(capacity: 1)
  private var events = [epoll_event](repeating: epoll_event(), count: 256)
  // Exclusivity checks are off for what every iteration uses. Each is read or changed in one step.
  @exclusivity(unchecked) private var sources: [Int32: Source] = [:]
  // Light sockets have their own queue, so that they do not wait for a round of all busy ones.
  @exclusivity(unchecked) private var light = FirstInFirstOut<Source>()
  @exclusivity(unchecked) private var heavy = FirstInFirstOut<Source>()

  /// Takes over an epoll descriptor.
  init(_ descriptor: Int32, loop: UnsafeMutablePointer<uv_loop_t>) {
    self.descriptor = descriptor
    let status = uv_poll_init(loop, handle, descriptor)
    precondition(status == 0, "the kernel has no memory to poll a descriptor")
    handle.pointee.data = Unmanaged.passUnretained(self).toOpaque()
    uv_poll_start(handle, Int32(UV_READABLE.rawValue)) { handle, _, _ in
      guard let data = handle?.pointee.data else { return }
      Unmanaged<Intake>.fromOpaque(data).takeUnretainedValue().collect()
    }
  }

  func close() {
    uv_close(asHandle(handle), freeClosedHandle)
    Glibc.close(descriptor)
  }

  /// - Returns: 0 or a negative error number, as libuv does.
  func add(_ connection: StreamConnection) -> Int32 {
    var event = epoll_event()
    event.events = EPOLLIN.rawValue | EPOLLRDHUP.rawValue | EPOLLET.rawValue
    event.data.fd = connection.descriptor
    guard epoll_ctl(descriptor, EPOLL_CTL_ADD, connection.descriptor, &event) == 0 else {
      return -errno
    }
    let source = Source()
    source.connection = connection
    sources[connection.descriptor] = source
    return 0
  }

  func remove(_ connection: StreamConnection) {
    epoll_ctl(descriptor, EPOLL_CTL_DEL, connection.descriptor, nil)
    sources.removeValue(forKey: connection.descriptor)?.connection = nil
  }

  var isIdle: Bool { light.count + heavy.count == 0 }

  /// Reads each waiting socket at most once.
  func serve() {
    let heavyCount = heavy.count
    serve(light.count) { light.popFirst() }
    serve(heavyCount) { heavy.popFirst() }
  }

  private func serve(_ count: Int, next: () -> Source?) {
    guard count > 0 else { return }
    let deadline = Instant.now + Limits.workTimePerTurn
    for _ in 0..<count {
      guard let source = next(), read(source) < deadline else { return }
    }
  }

  /// - Returns: the time at which it was done.
  private func read(_ source: Source) -> Instant {
    source.isQueued = false
    let began = Instant.now
    guard let connection = source.connection else { return began }
    let count = connection.read(atMost: source.readBytes)
    let (ended, isFull) = (Instant.now, count == source.readBytes)
    source.isLight = count < Self.readBytesMin
    if ended > began + Limits.readTimePerTurn {
      source.readBytes = max(source.readBytes / 2, Self.readBytesMin)
    } else if isFull, ended - began < Limits.readTimePerTurn / 2 {
      source.readBytes = min(source.readBytes * 2, EventLoop.readBufferBytes)
    }
    // A short read has emptied a stream socket, so more input will cause a new event. An end of the
    // stream that has already arrived will not.
    if isFull || connection.hasHungUp && count > 0 { enqueue(source) }
    connection.loop.didReadSocket(bytes: count)
    return ended
  }

  private func collect() {
    let (capacity, ends) = (events.count, EPOLLRDHUP.rawValue | EPOLLHUP.rawValue)
    for _ in 0...sources.count / capacity {
      let count = Int(epoll_wait(descriptor, &events, Int32(capacity), 0))
      for event in events.prefix(max(0, count)) {
        guard let source = sources[event.data.fd] else { continue }
        if event.events & ends != 0 { source.connection?.hasHungUp = true }
        enqueue(source)
      }
      if count < capacity { return }
    }
  }

  private func enqueue(_ source: Source) {
    guard !source.isQueued else { return }
    source.isQueued = true
    if source.isLight { light.append(source) } else { heavy.append(source) }
  }
}
