// A watch, a lease and a writer that go on while somebody else kills members.

import EtcdClient
import Glibc

enum Endurance {
  /// Writes until it gets a line on standard input. The watch has to see every version of the key,
  /// each once.
  static func run(_ client: EtcdClient) async throws {
    let start = try await client.put("endurance/begin", "").revision
    let watching = Task { () async throws -> Int64 in
      var seen: Int64 = 0
      for try await change in client.watch("endurance/count", from: start) {
        guard change.kind == .put else { return seen }
        guard change.entry.version == seen + 1 else {
          fatalError("version \(change.entry.version) came after \(seen)")
        }
        seen += 1
      }
      return seen
    }
    let written = try await client.withLease(ttl: .seconds(30)) { lease in
      try await client.put("endurance/owner", "me", lease: lease)
      print("begun")
      fflush(nil)
      let stop = Task.detached { _ = readLine() }
      let writing = Task { try await write(client) }
      await stop.value
      writing.cancel()
      let failures = try await writing.value
      print("failed writes:", failures)
      guard try await client.get("endurance/owner") != nil else { fatalError("the lease is lost") }
      // The last write was cancelled, and may still happen: what is deleted counts.
      let deleted = try await client.delete("endurance/count", returnsPrevious: true)
      return deleted.previous.first?.version ?? 0
    }
    let seen = try await watching.value
    guard seen == written else { fatalError("\(written) versions were written, \(seen) seen") }
    print("seen:", seen)
    print("owner left:", try await client.get("endurance/owner") != nil)
  }

  /// - Returns: how many writes have failed.
  private static func write(_ client: EtcdClient) async throws -> Int {
    var failures = 0
    while !Task.isCancelled {
      do throws(EtcdClientError) {
        try await client.put("endurance/count", "x")
      } catch {
        // Whether it has happened is unknown; the watch counts what has.
        if error.code != .cancelled { failures += 1 }
      }
    }
    return failures
  }
}
