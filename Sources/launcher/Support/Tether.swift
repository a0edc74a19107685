import ApusBase
import CApusProcess
import Glibc

/// Starts a program so that it gets a signal when its parent dies, even by SIGKILL.
///
/// Only the child can request that signal, and the request survives `execve`
/// (PR_SET_PDEATHSIG(2const)). So the child begins as a launcher, and then becomes the program.
/// The kernel watches the parent's thread, which must therefore be the main thread.
///
/// The request is lost if a wrapper script starts the program without `exec`, if the program has
/// file capabilities, and under qemu's user mode, where the second run also needs binfmt_misc.
enum Tether {
  /// This path also works after a new build has replaced the launcher's file.
  static let program = "/proc/self/exe"
  private static let marker = "--tethered"

  /// The arguments of ``program`` that precede the command.
  static func arguments(signal: Int32 = SIGKILL) -> [String] {
    [marker, String(signal), String(getpid())]
  }

  /// Returns only if this process was not started with ``arguments(signal:)``.
  static func becomeCommandIfRequested() {
    let words = ProcessArguments.all
    guard words.count > 4, words[1] == marker, let number = Int32(words[2]) else { return }
    // No signal comes if the parent has died already.
    guard apus_set_parent_death_signal(number) == 0, getppid() == Int32(words[3]) else { exit(1) }
    let error = withArgumentVector(Array(ProcessArguments.bytes[4...])) { vector in
      if let name = vector[0] { execvp(name, vector) }
      return errno
    }
    printError("launcher: cannot run \(words[4]): \(SystemText.error(error))")
    // These are a shell's exit codes.
    exit(error == ENOENT ? 127 : 126)
  }

  /// The command that starts a member, with a tether where that is possible.
  static func command(_ name: String, _ rest: [String]) throws(SystemCallError) -> [String] {
    try checkRunnable(name)
    return (canRunItself ? [program] + arguments() : []) + [name] + rest
  }

  /// False without /proc, and under QEMU's user mode, where the kernel may be unable to run this
  /// program. QEMU hides itself only in /proc/self (`is_proc_myself` in linux-user/syscall.c).
  private static let canRunItself =
    (try? FileSystem.linkTarget("/proc/thread-self/exe")) == Files.program

  /// Finds a missing program before its start, after which it would look like one that has exited.
  private static func checkRunnable(_ name: String) throws(SystemCallError) {
    let folders = (ProcessEnvironment.variables["PATH"] ?? "/bin:/usr/bin")
      .split(separator: ":", omittingEmptySubsequences: false)
    let paths = name.contains("/") ? [name] : folders.map { Path.join(String($0), name) }
    if !paths.contains(where: FileSystem.isExecutable) { throw SystemCallError("fork/exec", name) }
  }
}

/// Provides the words as C strings, followed by a null pointer.
func withArgumentVector(_ words: [Bytes], _ body: ([UnsafeMutablePointer<CChar>?]) -> Int32)
  -> Int32
{
  let vector = words.map { word in strdup(word.map { CChar(truncatingIfNeeded: $0) } + [0]) }
  defer { for pointer in vector { free(pointer) } }
  return body(vector + [nil])
}
