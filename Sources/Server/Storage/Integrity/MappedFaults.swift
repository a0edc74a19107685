import ApusBase
import CApusLMDB
import Glibc
import Synchronization

/// Turns faults in the store's memory-mapped files into errors.
///
/// The kernel reports a read error, or a page beyond the end of a mapped file, with SIGBUS (mmap(2)).
/// LMDB trusts its pages, so a damaged one can also cause SIGSEGV or fail an assertion. The guarded
/// calls of `Sources/CLibraries/CLMDB/shim.h` return `APUS_FAULT` in all of these cases.
///
/// The signal handler jumps out of LMDB, because a crash would leave no chance to report and repair
/// the damage. LMDB's state may then be inconsistent, so the member enters its standby through
/// `execve`. A fault outside the guarded calls is never jumped over, so an ordinary bug still crashes.
public enum MappedFaults {
  /// The pthread key of the guarded calls. Its first use installs the signal handlers.
  static let slot: UInt32 = {
    var key = pthread_key_t()
    precondition(pthread_key_create(&key, nil) == 0, "no pthread key is left")
    for (number, _) in previousActions {
      var action = sigaction()
      action.__sigaction_handler.sa_sigaction = handleFault
      // A stack overflow needs the alternate stack; a report of SIGBUS needs a large one.
      action.sa_flags = SA_SIGINFO | SA_NODEFER | (number == SIGSEGV ? SA_ONSTACK : 0)
      sigaction(number, &action, nil)
    }
    return key
  }()

  fileprivate static let previousActions = [SIGBUS, SIGSEGV].map { number in
    var action = sigaction()
    sigaction(number, nil, &action)
    return (number: number, action: action)
  }

  /// A `Mutex` of a bare closure would wrap the closure again on each access.
  private struct Handler {
    let end: @Sendable (BackendError) -> Never
  }

  private static let unguarded = Mutex(
    Handler { error in
      let line = Bytes("Error: \(error)\n".utf8)
      _ = write(STDERR_FILENO, line, line.count)
      _exit(1)
    })

  /// Sets what happens when a store file faults outside a guarded call, for example while a value is
  /// copied into a response. By default the process prints the error and exits with status 1.
  public static func onUnguardedFault(_ handler: @escaping @Sendable (BackendError) -> Never) {
    unguarded.withLock { $0 = Handler(end: handler) }
  }

  /// Whether every page of these mapped bytes can be read.
  @inline(__always)
  static func isReadable(_ bytes: UnsafeRawBufferPointer) -> Bool {
    apus_guarded_touch(slot, bytes.baseAddress, bytes.count) == 0
  }

  /// Makes a failed assertion of LMDB fail the guarded call, instead of aborting the process.
  static func catchAssertions(of environment: OpaquePointer) {
    mdb_env_set_assert(environment) { _, _ in apus_leave_guarded_call(MappedFaults.slot) }
  }

  /// Does not return if the address lies in a file of a store.
  ///
  /// Allocating is safe although this runs in a signal handler: the signal is synchronous, and the
  /// allocator never touches a mapped file.
  fileprivate static func reportIfInStore(_ address: UInt) {
    guard let maps = try? WholeFile.read("/proc/self/maps") else { return }
    // proc(5): "start-end permissions offset device inode path".
    for line in String(decoding: maps, as: UTF8.self).split(separator: "\n") {
      let fields = line.split(separator: " ", maxSplits: 5)
      guard fields.count == 6 else { continue }
      let bounds = fields[0].split(separator: "-").compactMap { UInt($0, radix: 16) }
      guard bounds.count == 2, bounds[0] <= address, address < bounds[1] else { continue }
      let path = String(fields[5].drop { $0 == " " })
      let name = String(path.split(separator: "/").last?.prefix { $0 != " " } ?? "")
      guard name == StoreFile.data || ValueFile.Name.parse(name) != nil else { return }
      let offset = address - bounds[0] + (UInt(fields[2], radix: 16) ?? 0)
      unguarded.withLock { $0 }.end(.unreadable(file: path, offset: Int(offset)))
    }
  }
}

private func handleFault(
  _ number: Int32, _ info: UnsafeMutablePointer<siginfo_t>?, _ context: UnsafeMutableRawPointer?
) {
  // The code is positive for a fault, and not for a signal that a process has sent (sigaction(2)).
  let isFault = (info?.pointee.si_code ?? 0) > 0
  if isFault {
    if number == SIGBUS { FailedReads.note(errno: EIO) }
    apus_leave_guarded_call(MappedFaults.slot)
    if number == SIGBUS {
      MappedFaults.reportIfInStore(UInt(bitPattern: info?.pointee._sifields._sigfault.si_addr))
    }
  }
  // It has nothing to do with the store. The instruction faults again, under the earlier action.
  for var previous in MappedFaults.previousActions where previous.number == number {
    sigaction(number, &previous.action, nil)
  }
  if !isFault { raise(number) }
}
