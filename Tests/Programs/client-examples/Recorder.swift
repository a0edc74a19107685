// A client that records what it observes while Tests/Process/Faults/test_client_histories.py
// injects faults.

import EtcdClient
import Glibc

/// Each line is `SECONDS EVENT VALUES...`, with the time of the monotonic clock that all processes
/// of the machine share.
enum Recorder {
  private static let pause: Duration = .milliseconds(50)

  private static var now: Double {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
  }

  private static func record(_ event: String) {
    let line = "\(now) \(event)\n"
    _ = write(STDOUT_FILENO, line, line.utf8.count)
  }

  /// Reads, writes, watches, keeps a lease and competes for `locks`, all with default settings.
  static func work(_ client: EtcdClient, locks: [String]) async {
    await withDiscardingTaskGroup { group in
      func repeating(_ name: String, _ body: @escaping @Sendable () async throws -> Void) {
        group.addTask { await loop(name, body) }
      }
      repeating("read") {
        let began = now
        record("read \(began) \(try await client.get("counter")?.version ?? 0)")
      }
      repeating("write") {
        // A write to a member that hangs cannot be repeated, so it is given up early.
        record("wrote \(try await client.with(timeout: .seconds(1)).put("counter", "").revision)")
      }
      repeating("watch") {
        // A new watch now and then, because watches would otherwise gather at the members that
        // have not failed yet.
        var next: Int64 = 1
        while true {
          for try await change in client.watch("counter", from: next).prefix(50) {
            record("change \(change.revision) \(change.entry.version)")
            next = change.revision + 1
          }
        }
      }
      repeating("lease") {
        try await client.withLease { lease in
          record("lease \(lease.id)")
          try await Task.sleep(for: .seconds(86400))
        }
      }
      repeating("long-lock") { try await hold("own/\(getpid())", client, for: .seconds(86400)) }
      for name in locks { repeating("lock") { try await hold(name, client, for: pause) } }
    }
  }

  /// Holds a lock with a short TTL until it is lost, again and again.
  static func occupy(_ name: String, _ client: EtcdClient) async {
    await loop("occupy") { try await hold(name, client, ttl: .seconds(3), for: .seconds(86400)) }
  }

  private static func hold(
    _ name: String, _ client: EtcdClient, ttl: Duration = .seconds(10), for time: Duration
  ) async throws {
    try await client.withLock(name, ttl: ttl) { lock in
      record("enter \(name) \(lock.fencingToken)")
      defer { record("leave \(name) \(lock.fencingToken)") }
      try await Task.sleep(for: time)
    }
  }

  private static func loop(_ name: String, _ body: () async throws -> Void) async {
    while true {
      do { try await body() } catch { record("error \(name) \(error)") }
      try? await Task.sleep(for: pause)
    }
  }
}
