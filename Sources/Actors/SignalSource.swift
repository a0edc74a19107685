// Process signals as loop callbacks.

public import ApusBase
import CApusLibUV

/// Calls back on the loop thread for every arrival of one signal (several may be merged into one).
///
/// The loop keeps an open source alive: end it with ``close()``. Loop thread only, checked; hence
/// the unchecked conformance.
public final class SignalSource: LoopResource, @unchecked Sendable {
  public let loop: EventLoop
  public let signal: Int32
  private var onSignal: (() -> Void)?
  private let handle: UnsafeMutablePointer<uv_signal_t>
  private var resourceID: UInt64 = 0
  private var isOpen = true

  /// Starts to watch `signal`; its default action no longer happens.
  public init(
    _ signal: Int32, loop: EventLoop, onSignal: @escaping () -> Void
  ) throws(SystemCallError) {
    loop.preconditionOnLoop()
    self.loop = loop
    self.signal = signal
    self.onSignal = onSignal
    handle = .allocate(capacity: 1)
    var status = uv_signal_init(loop.uv, handle)
    guard status == 0 else {
      handle.deallocate()
      throw SystemCallError("handle", "signal", errno: -status)
    }
    handle.pointee.data = Unmanaged.passUnretained(self).toOpaque()
    status = uv_signal_start(handle, signalArrives, signal)
    guard status == 0 else {
      handle.pointee.data = nil
      uv_close(asHandle(handle), freeClosedHandle)
      throw SystemCallError("handle", "signal", errno: -status)
    }
    resourceID = loop.register(self)
  }

  /// Stops watching; the signal's default action is back if nobody else watches it. Idempotent.
  public func close() {
    loop.preconditionOnLoop()
    guard isOpen else { return }
    isOpen = false
    onSignal = nil
    handle.pointee.data = nil
    uv_close(asHandle(handle), freeClosedHandle)
    loop.unregister(resourceID)
  }

  func loopWillClose() { close() }

  fileprivate func arrive() {
    onSignal?()
  }
}

extension SignalSource {
  /// Watches `signals` on a new thread, from before this returns until the process ends.
  ///
  /// The handlers are installed by the caller's thread, so that this cannot race with its `exit`.
  /// That closes libuv's signal lock, and a thread that then takes the lock aborts the process
  /// (`uv__signal_cleanup` and `uv__signal_block_and_lock` in libuv's src/unix/signal.c).
  public static func watchInBackground(
    _ signals: [Int32], onSignal: @escaping @Sendable (Int32) -> Void
  ) throws(SystemCallError) {
    let loop = try EventLoop()
    do throws(SystemCallError) {
      for signal in signals { _ = try SignalSource(signal, loop: loop) { onSignal(signal) } }
      try loop.start(name: "signals")
    } catch {
      // Closing the sources restores the default actions. Otherwise the signals would be lost.
      loop.stop()
      loop.run()
      throw error
    }
  }
}

private func signalArrives(_ handle: UnsafeMutablePointer<uv_signal_t>?, _ signal: Int32) {
  guard let data = handle?.pointee.data else { return }
  Unmanaged<SignalSource>.fromOpaque(data).takeUnretainedValue().arrive()
}
