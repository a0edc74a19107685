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
  let deletionError = Mutex<TargetError.Kind?>(nil)
  /// By folder, so that a listing need not look at every object.
  private let objects = Mutex<[String: [String: (bytes: Bytes, time: ArchiveTime?)]]>([:])
  private let counts = Mutex<[String: Int]>([:])

  /// The requests by method since the previous call.
  func takeCounts() -> [String: Int] { counts.withLock { exchange(&$0, with: [:]) } }

  func create(_ name: String) -> any ObjectWriter {
    count("PUT")
    let (transfer, now) = (Transfer(), time.withLock { $0 })
    transfer.publish = { bytes in
      self.objects.withLock {
        $0[Self.folder(of: name), default: [:]].merge([name: (bytes, now)]) { old, _ in old }
      }
    }
    return transfer
  }

  func open(_ name: String) throws(TargetError) -> any ObjectReader {
    count("GET")
    let transfer = Transfer()
    transfer.bytes = objects.withLock { $0[Self.folder(of: name)]?[name]?.bytes }
    guard transfer.bytes != nil else { throw TargetError(.missing, "\(name) does not exist") }
    return transfer
  }

  func list(prefix: String, recursive: Bool) -> TargetListing {
    var (found, folders) = ([StoredObject](), Set<String>())
    for (folder, files) in objects.withLock({ $0 }) where !files.isEmpty {
      let isBelow = folder.hasPrefix(prefix) && folder != prefix
      if isBelow, !recursive {
        folders.insert(prefix + folder.dropFirst(prefix.count).prefix { $0 != "/" } + "/")
      } else if isBelow || prefix.hasPrefix(folder) {
        for (name, file) in files where name.hasPrefix(prefix) {
          found.append(
            StoredObject(name: name, byteCount: Int64(file.bytes.count), time: file.time))
        }
      }
    }
    for _ in 0...max(found.count + folders.count - 1, 0) / 1000 { count("LIST") }
    return TargetListing(objects: found.sorted { $0.name < $1.name }, folders: folders.sorted())
  }

  func delete(_ name: String) throws(TargetError) {
    count("DELETE")
    if let kind = deletionError.withLock({ $0 }) { throw TargetError(kind, "not deleted") }
    objects.withLock { $0[Self.folder(of: name)]?[name] = nil }
  }

  func cancel() {}

  private static func folder(of name: String) -> String { Path.directory(of: name) + "/" }

  private func count(_ method: String) { counts.withLock { $0[method, default: 0] += 1 } }
}
