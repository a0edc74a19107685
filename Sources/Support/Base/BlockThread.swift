import Glibc

/// Sleeps. It is only for threads that serve no actor that others wait for.
public func blockThread(for time: Duration) {
  usleep(UInt32(clamping: time.wholeNanoseconds / 1000))
}
