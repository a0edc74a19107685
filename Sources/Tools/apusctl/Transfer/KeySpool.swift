import ApusBase
import ApusCommandKit
import EtcdAPI
import FoundationEssentials
import Glibc
import SwiftProtobuf

/// Key-value pairs in a temporary file. It has no name, so it vanishes however the process ends.
final class KeySpool {
  struct Entry {
    var pair: Mvccpb_KeyValue
    /// Where the user's file has it.
    let line: Int

    /// For messages.
    var place: String { "line \(line): \(GoText.quote(pair.key))" }
  }

  private static let batchBytes = 1 << 20

  private let directory: String
  private let file: UnsafeMutablePointer<FILE>
  private(set) var count = 0

  init(in directory: String) throws(CommandFailure) {
    let descriptor: Int32
    do {
      let created = try File(temporaryIn: directory, prefix: "apusctl-")
      try FileSystem.remove(created.path)
      descriptor = dup(created.descriptor)
    } catch {
      throw Self.failure(directory, error.reason)
    }
    // The entries are small, so they go through the C library's buffer.
    guard let file = fdopen(descriptor, "w+") else { throw Self.failure(directory) }
    (self.directory, self.file) = (directory, file)
  }

  deinit { fclose(file) }

  /// All entries must be appended before the first is read.
  func append(_ entry: Entry) throws(CommandFailure) {
    guard let bytes: Bytes = try? entry.pair.serializedBytes(),
      fwrite([entry.line, bytes.count], MemoryLayout<Int>.size, 2, file) == 2,
      fwrite(bytes, 1, bytes.count, file) == bytes.count
    else { throw Self.failure(directory) }
    count += 1
  }

  /// Reads about as many entries as fit into one transaction. Returns nil at the end.
  ///
  /// - Parameter offset: starts at 0, and is moved past the batch.
  func batch(at offset: inout Int) throws(CommandFailure) -> [Entry]? {
    guard fseek(file, offset, SEEK_SET) == 0 else { throw Self.failure(directory) }
    var (entries, size, head) = ([Entry](), 0, [0, 0])
    while entries.count < UndoWriter.keysMax, size < Self.batchBytes,
      fread(&head, MemoryLayout<Int>.size, 2, file) == 2
    {
      let (line, length) = (head[0], head[1])
      var bytes = Bytes(repeating: 0, count: length)
      guard fread(&bytes, 1, length, file) == length,
        let pair = try? Mvccpb_KeyValue(serializedBytes: bytes)
      else { throw Self.failure(directory) }
      entries.append(Entry(pair: pair, line: line))
      size += length
    }
    guard ferror(file) == 0 else { throw Self.failure(directory) }
    offset = ftell(file)
    return entries.isEmpty ? nil : entries
  }

  /// Two entries with the same key, if there are any.
  ///
  /// - Parameter hashesMax: about how many hashes are held in memory. More keys take more passes.
  func duplicate(hashesMax: Int = 700_000) throws(CommandFailure) -> (first: Entry, second: Entry)?
  {
    let passes = count / hashesMax + 1
    let progress = ProgressBar("looking for duplicates", total: passes * count)
    defer { progress.clear() }
    for pass in 0..<UInt(passes) {
      var hashes = Set<UInt>(minimumCapacity: count / passes)
      var (offset, index) = (0, 0)
      while let entries = try batch(at: &offset) {
        for entry in entries {
          // The hash of a Data covers only its first bytes.
          let hash = UInt(bitPattern: Bytes(entry.pair.key).hashValue)
          if hash % UInt(passes) == pass, !hashes.insert(hash).inserted,
            let first = try self.entry(for: entry.pair.key, amongFirst: index)
          {
            return (first, entry)
          }
          index += 1
        }
        progress.advance(entries.count)
      }
    }
    return nil
  }

  private func entry(for key: Data, amongFirst count: Int) throws(CommandFailure) -> Entry? {
    var (offset, rest) = (0, count)
    while rest > 0, let entries = try batch(at: &offset) {
      if let entry = entries.prefix(rest).first(where: { $0.pair.key == key }) { return entry }
      rest -= entries.count
    }
    return nil
  }

  private static func failure(_ directory: String, _ reason: String = SystemText.error(errno))
    -> CommandFailure
  {
    CommandFailure(
      CommandFailure.Code.error,
      "cannot use a temporary file in \(directory.printable): \(reason). Set TMPDIR to a "
        + "directory with space for about twice the input")
  }
}
