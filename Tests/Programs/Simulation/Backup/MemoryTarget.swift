package import ApusBackup
import ApusBase
import Synchronization

package func makeMemoryTarget() -> any BackupTarget { MemoryTarget() }

/// A backup target in memory that can fail after any number of calls.
final class MemoryTarget: BackupTarget {
  private struct State {
    var objects: [String: Bytes] = [:]
    var storedAt: [String: ArchiveTime] = [:]
    var now: ArchiveTime = 0
    var callsLeft = Int.max
  }

  private final class Writer: ObjectWriter {
    private let publish: (Bytes) throws(TargetError) -> Void
    private var bytes = Bytes()

    init(publish: @escaping (Bytes) throws(TargetError) -> Void) { self.publish = publish }

    func write(_ more: Bytes) { bytes += more }
    func finish() throws(TargetError) { try publish(bytes) }
  }

  private final class Reader: ObjectReader {
    private var bytes: Bytes?

    init(_ bytes: Bytes) { self.bytes = bytes }

    func read() -> Bytes? { bytes.take() }
  }

  let description = "memory"
  private let state = Mutex(State())

  var paths: [String] { state.withLock { $0.objects.keys.sorted() } }
  var catalog: Catalog { Catalog(paths: paths) }

  /// Runs `body`, during which only the first `calls` calls succeed. Returns nil if it throws.
  func failing<Value>(after calls: Int, at now: ArchiveTime, _ body: () throws -> Value) -> Value? {
    state.withLock { ($0.callsLeft, $0.now) = (calls, now) }
    defer { state.withLock { $0.callsLeft = .max } }
    return try? body()
  }

  func create(_ name: String) -> any ObjectWriter {
    Writer { (bytes) throws(TargetError) in
      try self.call { $0[name] = $0[name] ?? bytes }
      self.state.withLock { $0.storedAt[name] = $0.storedAt[name] ?? $0.now }
    }
  }

  func open(_ name: String) throws(TargetError) -> any ObjectReader {
    guard let bytes = try call({ $0[name] }) else {
      throw TargetError(.missing, "\(name) does not exist")
    }
    return Reader(bytes)
  }

  func list(prefix: String, recursive: Bool) throws(TargetError) -> TargetListing {
    var listing = TargetListing()
    let found = try call { $0.filter { $0.key.utf8.starts(with: prefix.utf8) } }
    for (name, bytes) in found.sorted(by: { $0.key < $1.key }) {
      if !recursive, let slash = name.dropFirst(prefix.count).firstIndex(of: "/") {
        let folder = String(name[...slash])
        if listing.folders.last != folder { listing.folders.append(folder) }
      } else {
        listing.objects.append(
          StoredObject(
            name: name, byteCount: Int64(bytes.count), time: state.withLock { $0.storedAt[name] }))
      }
    }
    return listing
  }

  func delete(_ name: String) throws(TargetError) { try call { $0[name] = nil } }

  func cancel() { state.withLock { $0.callsLeft = 0 } }

  private func call<Value: Sendable>(
    _ body: @Sendable (inout [String: Bytes]) -> Value
  ) throws(TargetError) -> Value {
    try state.withLock { (state) throws(TargetError) in
      guard state.callsLeft > 0 else { throw TargetError(.unreachable, "the target is away") }
      state.callsLeft -= 1
      return body(&state.objects)
    }
  }
}
