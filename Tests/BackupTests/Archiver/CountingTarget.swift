import ApusBase
import Synchronization

@testable import ApusBackup

/// A target in memory that counts requests as S3 would.
final class CountingTarget: BackupTarget {
  private final class Transfer: ObjectReader, ObjectWriter {
    var bytes: Bytes?
    var publish: (Bytes) -> Void = { _ in }

    func read() -> Bytes? { bytes.take() }
    func write(_ more: Bytes) { bytes = (bytes ?? []) + more }
    func finish() { publish(bytes ?? []) }
  }

  let description = "counting"
  /// The target's clock; nil if its listings have no times.
  let time = Mutex<ArchiveTime?>(nil)
  private let objects = Mutex<[String: (bytes: Bytes, time: ArchiveTime?)]>([:])
  private let counts = Mutex<[String: Int]>([:])

  /// The requests by method since the previous call.
  func takeCounts() -> [String: Int] { counts.withLock { exchange(&$0, with: [:]) } }

  func create(_ name: String) -> any ObjectWriter {
    count("PUT")
    let (transfer, now) = (Transfer(), time.withLock { $0 })
    transfer.publish = { bytes in self.objects.withLock { $0[name] = $0[name] ?? (bytes, now) } }
    return transfer
  }

  func open(_ name: String) throws(TargetError) -> any ObjectReader {
    count("GET")
    let transfer = Transfer()
    transfer.bytes = objects.withLock { $0[name]?.bytes }
    guard transfer.bytes != nil else { throw TargetError(.missing, "\(name) does not exist") }
    return transfer
  }

  func list(prefix: String, recursive: Bool) -> TargetListing {
    count("LIST")
    var (found, folders) = ([StoredObject](), Set<String>())
    for (name, object) in objects.withLock({ $0 }) where name.hasPrefix(prefix) {
      let parts = name.dropFirst(prefix.count).split(separator: "/", maxSplits: 1)
      if recursive || parts.count == 1 {
        found.append(
          StoredObject(name: name, byteCount: Int64(object.bytes.count), time: object.time))
      } else {
        folders.insert(prefix + parts[0] + "/")
      }
    }
    return TargetListing(objects: found.sorted { $0.name < $1.name }, folders: folders.sorted())
  }

  func delete(_ name: String) {
    count("DELETE")
    objects.withLock { $0[name] = nil }
  }

  func cancel() {}

  private func count(_ method: String) { counts.withLock { $0[method, default: 0] += 1 } }
}
