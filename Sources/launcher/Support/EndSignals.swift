import Glibc

/// The signals that end the launcher. To be called before their handlers are installed.
///
/// `nohup` starts a program with SIGHUP ignored, and a handler would undo that.
func endSignals() -> [Int32] {
  let inherited = signal(SIGHUP, SIG_IGN)
  let isIgnored = unsafeBitCast(inherited, to: Int.self) == unsafeBitCast(SIG_IGN, to: Int.self)
  return [SIGINT, SIGTERM] + (isIgnored ? [] : [SIGHUP])
}
