import CIntrinsics
import Glibc

/// Sends a long file to the disk slice by slice, so that no sync, of it or of others, has much to wait for.
public enum WriteBack {
  /// What a sync of the log may find before it in the disk's queue.
  public static let sliceBytes = 512 << 10

  /// Waits for the slice before, and starts what was written since. Makes nothing durable.
  ///
  /// - Returns: an error number if the disk did not take something: that is lost, and no later sync tells of it again.
  public static func start(_ descriptor: Int32) -> Int32? {
    let code = apus_write_back(descriptor)
    // Refused as a call, by a sandbox or for this kind of file: nothing was looked at.
    return [0, ENOSYS, EPERM, EINVAL, ESPIPE].contains(code) ? nil : code
  }
}
