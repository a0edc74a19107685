internal import Glibc

/// The system's words for its numbers in Go's form: without the capital.
public enum SystemText {
  /// `no such file or directory` for ENOENT.
  public static func error(_ number: Int32) -> String {
    let text = withUnsafeTemporaryAllocation(of: CChar.self, capacity: 128) { buffer in
      guard let base = buffer.baseAddress, strerror_r(number, base, buffer.count) == 0 else {
        return "error \(number)"
      }
      return String(cString: base)
    }
    return lowered(text)
  }

  /// `No such file or directory (errno 2)` for ENOENT, in messages that do not imitate Go's.
  public static func numberedError(_ number: Int32) -> String {
    guard let text = strerror(number) else { return "errno \(number)" }
    return "\(String(cString: text)) (errno \(number))"
  }

  /// `killed` for SIGKILL.
  public static func signal(_ number: Int32) -> String {
    lowered(strsignal(number).map { String(cString: $0) } ?? "signal \(number)")
  }

  private static func lowered(_ text: String) -> String {
    text.prefix(1).lowercased() + text.dropFirst()
  }
}
