import ApusBase
import Glibc

/// Where simulations and fuzzers keep their files.
public enum ScratchPlace {
  /// In memory if there is room. Docker gives /dev/shm only 64 MiB.
  public static let path =
    access("/dev/shm", W_OK) == 0 && Directory.freeBytes(at: "/dev/shm") ?? 0 > 1 << 30
    ? "/dev/shm" : "/tmp"
}
