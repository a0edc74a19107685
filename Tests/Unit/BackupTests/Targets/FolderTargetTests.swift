import ApusBase
import Glibc
import Testing

@testable import ApusBackup

/// A directory that is deleted with this object.
final class ScratchFolder: Sendable {
  let path = "/tmp/apus-backup-test-\(UInt64.random(in: 0 ... .max))"

  deinit { try? Directory.removeAll(path) }

  func open(keyFile: String = "") throws -> any BackupTarget {
    try openBackupTarget(
      "file://\(path)/backup", options: TargetOptions(keyFile: keyFile, environment: [:]))
  }

  /// Writes a file beside the backup, and returns its path.
  func file(_ name: String, _ bytes: some Sequence<UInt8>) throws -> String {
    try DurableDirectory.make(path)
    try WholeFile.write(Bytes(bytes), to: "\(path)/\(name)")
    return "\(path)/\(name)"
  }
}

/// The error that `body` throws; nil if it succeeds.
func targetError(_ body: () throws -> Any) -> TargetError? {
  do { _ = try body() } catch { return error as? TargetError }
  return nil
}

@Suite final class FolderTargetTests {
  private let scratch = ScratchFolder()

  @Test func anObjectAppearsOnlyWhenItIsFinished() throws {
    let target = try scratch.open()
    let content = Bytes(repeating: 7, count: 700_000)
    let writer = try target.create("a/b")
    for _ in 0..<4 { try writer.write(content) }
    #expect(try target.list(prefix: "").isEmpty)
    #expect(targetError { try target.open("a/b") }?.kind == .missing)
    try writer.finish()
    #expect(try target.list(prefix: "").map { "\($0.name) \($0.byteCount)" } == ["a/b 2800000"])
    #expect(try target.contents(of: "a/b").equals(content + content + content + content))
  }

  @Test func theFirstObjectOfANameIsKept() throws {
    let target = try scratch.open()
    try target.store([1], as: "a")
    try target.store([2], as: "a")
    #expect(try target.contents(of: "a") == [1])
  }

  @Test func incompleteFilesAreDeleted() throws {
    let target = try scratch.open()
    try target.create("dropped").write([1])
    let incomplete = scratch.path + "/backup/.incomplete"
    #expect(try Directory.names(incomplete).isEmpty)
    for name in ["old", "recent"] { try WholeFile.write([1], to: "\(incomplete)/\(name)") }
    utimes(incomplete + "/old", [timeval(), timeval()])
    try target.store([], as: "a")
    #expect(try Directory.names(incomplete) == ["recent"])
  }

  @Test func listsByPrefixAndDeletes() throws {
    let target = try scratch.open()
    for name in ["a/b/2", "a/b/1", "a/bc", "a-", "b"] { try target.store([], as: name) }
    #expect(try target.list(prefix: "a").map(\.name) == ["a-", "a/b/1", "a/b/2", "a/bc"])
    #expect(try target.list(prefix: "a/b/").map(\.name) == ["a/b/1", "a/b/2"])
    #expect(
      try target.list(prefix: "a/", recursive: false).withoutTimes
        == TargetListing(objects: [StoredObject(name: "a/bc", byteCount: 0)], folders: ["a/b/"]))
    for name in ["a/b/1", "a/b/2", "a/b/2"] { try target.delete(name) }
    #expect(try Directory.names(scratch.path + "/backup/a") == ["bc"])
  }

  @Test(arguments: ["", "/a", "../a", "a/../b", "a//b", "a/", ".incomplete/a"])
  func refusesNamesThatLeaveTheFolder(name: String) throws {
    let target = try scratch.open()
    #expect(targetError { try target.create(name) }?.kind == .invalid)
    #expect(targetError { try target.delete(name) }?.kind == .invalid)
  }

  @Test func cancellingEndsACallThatHangs() throws {
    let target = try scratch.open()
    try target.store([], as: "a")
    // Opening a FIFO blocks until a writer opens it, and reading until the writer writes.
    let fifo = scratch.path + "/backup/fifo"
    mkfifo(fifo, 0o600)
    let writer = Glibc.open(fifo, O_RDWR)
    defer { close(writer) }
    try? Cancellation().run(timeout: .zero) {
      usleep(100_000)
      target.cancel()
    }
    #expect(targetError { try target.contents(of: "fifo") }?.kind == .cancelled)
    #expect(targetError { try target.list(prefix: "") }?.kind == .cancelled)
  }
}

extension TargetListing {
  fileprivate var withoutTimes: TargetListing {
    TargetListing(
      objects: objects.map { StoredObject(name: $0.name, byteCount: $0.byteCount) },
      folders: folders)
  }
}
