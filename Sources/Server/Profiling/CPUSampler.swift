package import ApusBase
import CApusSampler
import Glibc

/// Counts the stacks in which the threads of this process use CPU time.
///
/// On a kernel without `CONFIG_POSIX_CPU_TIMERS_TASK_WORK`, such as those before 5.9, a sample can
/// interrupt a system call, which is untested. The first 50 ms of a new thread may be missed.
package struct CPUSampler {
  /// 100 Hz, as in Go.
  private static let periodNanoseconds = 10_000_000
  /// How often the buffer is emptied and new threads are found. It suffices for 100 busy threads.
  private static let interval = Duration.milliseconds(50)
  /// Further stacks lose their callers, so that a long profile takes bounded memory.
  private static let stacksMax = 20_000

  private struct Stack: Hashable {
    let thread: String?
    var addresses: [UInt]
  }

  private var timers: [ProcessThread: Int32] = [:]
  private var periods: [Stack: Int] = [:]

  /// Blocks for `duration`. Only one call may run at a time.
  ///
  /// - Returns: nil as soon as the profile is no longer wanted.
  package static func profile(
    for duration: Duration, while isWanted: () -> Bool
  ) throws(SystemCallError) -> Profile? {
    var sampler = CPUSampler()
    let start = Instant.now
    try sampler.run { isWanted() && Instant.now < start + duration }
    return isWanted() ? sampler.profile(covering: Instant.now - start) : nil
  }

  private mutating func run(while continues: () -> Bool) throws(SystemCallError) {
    // An earlier profile may have left samples behind.
    collect()
    periods = [:]
    defer { timers.values.forEach(apus_stop_sampling) }
    while continues() {
      try followThreads()
      blockThread(for: Self.interval)
      collect()
    }
  }

  private mutating func followThreads() throws(SystemCallError) {
    let threads = Set(try ProcessThread.all())
    for (thread, timer) in timers where !threads.contains(thread) {
      apus_stop_sampling(timer)
      timers[thread] = nil
    }
    for thread in threads where timers[thread] == nil {
      // A random start gives a thread that uses less than one period its chance of a sample.
      let timer = apus_start_sampling(
        thread.id, .random(in: 1...Self.periodNanoseconds), Self.periodNanoseconds)
      let hasEnded = timer == -EINVAL || timer == -ESRCH
      if timer >= 0 {
        timers[thread] = timer
      } else if !hasEnded || thread.id == getpid() {
        throw SystemCallError("timer_create", "for thread \(thread.id)", errno: -timer)
      }
    }
  }

  private mutating func collect() {
    var sample = apus_sample()
    var names: [Int32: String] = [:]
    while apus_take_sample(&sample) {
      names[sample.thread] = names[sample.thread] ?? ProcessThread(id: sample.thread).name
      let addresses = withUnsafeBytes(of: sample.frames) {
        Array($0.assumingMemoryBound(to: UInt.self).prefix(Int(sample.frame_count)))
      }
      var stack = Stack(thread: names[sample.thread], addresses: addresses)
      if periods.count >= Self.stacksMax, periods[stack] == nil { stack.addresses = [addresses[0]] }
      periods[stack, default: 0] += Int(sample.periods)
    }
    let lost = apus_take_lost_periods()
    if lost > 0 { periods[Stack(thread: nil, addresses: []), default: 0] += lost }
  }

  private func profile(covering duration: Duration) -> Profile {
    let names = FunctionNames.find(Set(periods.keys.lazy.flatMap(\.addresses)))
    let samples = periods.map { stack, count in
      // After an address outside all code, the walk has followed something else than frames.
      let functions = stack.addresses.prefix { names[$0] != nil }.compactMap { names[$0] }
      return Profile.Sample(
        functions.isEmpty ? ["[unknown]"] : functions, [count, count * Self.periodNanoseconds],
        thread: stack.thread)
    }
    var profile = Profile(of: ("samples", "count"), ("cpu", "nanoseconds"), samples: samples)
    profile.period = Self.periodNanoseconds
    profile.duration = duration
    return profile
  }
}
