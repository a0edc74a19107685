import CApusIntrinsics
import Glibc

/// What this process takes of the machine.
public enum ProcessMemory {
  /// Resident memory that no file stands behind (proc_pid_statm(5)).
  public static var ownBytes: Int? {
    guard let text = try? WholeFile.read("/proc/self/statm") else { return nil }
    let pages = text.split(separator: UInt8(ascii: " ")).prefix(3)
      .compactMap { Int(String(decoding: $0, as: UTF8.self)) }
    return pages.count == 3 ? (pages[1] - pages[2]) * Int(getpagesize()) : nil
  }

  /// Processor time of all threads so far.
  public static var processorTime: Duration { .microseconds(clock()) }

  /// Gives free memory of all heaps back to the system.
  public static func trimHeaps() { apus_trim_heaps() }
}
