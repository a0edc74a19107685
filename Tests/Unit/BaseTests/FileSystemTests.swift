import ApusBase
import Foundation
import Testing

final class FileSystemTests {
  private let folder = FileManager.default.temporaryDirectory.path + "/apus-files-\(UUID())"
  private var file: String { folder + "/file" }

  init() throws {
    try DurableDirectory.make(folder)
    try WholeFile.write([1], to: file)
  }

  deinit { try? Directory.removeAll(folder) }

  @Test(arguments: ["/missing", "/missing/below", "/file/below"])
  func aMissingFileIsNoError(name: String) throws {
    let path = folder + name
    #expect(try !FileSystem.exists(path) && !FileSystem.isDirectory(path))
    #expect(try FileSystem.linkTarget(path) == nil && WholeFile.readIfPresent(path) == nil)
    #expect(try Directory.namesIfPresent(path).isEmpty)
    #expect(try FileSystem.resolved(path) == FileSystem.resolved(folder) + name)
  }

  /// A loop of links fails every look, also for root.
  @Test func anyOtherErrorIsThrown() throws {
    try #require(symlink("loop", folder + "/loop") == 0)
    let path = folder + "/loop/below"
    #expect(throws: SystemCallError("stat", path, errno: ELOOP)) { try FileSystem.exists(path) }
    #expect(throws: SystemCallError.self) { try FileSystem.isDirectory(path) }
    #expect(throws: SystemCallError.self) { try FileSystem.linkTarget(path) }
    #expect(throws: SystemCallError.self) { try FileSystem.resolved(path) }
    #expect(throws: SystemCallError.self) { try WholeFile.readIfPresent(path) }
    #expect(throws: SystemCallError.self) { try Directory.namesIfPresent(path) }
    #expect(throws: SystemCallError.self) { try WholeFile.replace(folder + "/loop", with: "") }
    #expect(FileSystem.mayHaveOtherName(path) && !FileSystem.mayHaveOtherName(file))
  }

  @Test func aFileDoesNotPassForADirectory() throws {
    let error = #expect(throws: SystemCallError.self) { try DurableDirectory.make(self.file) }
    #expect(error?.errno == EEXIST)
    let missing = #expect(throws: SystemCallError.self) {
      try DurableDirectory.syncName(of: self.folder + "/a/b")
    }
    #expect(missing?.errno == ENOENT)
  }

  @Test func aRenameReplacesOnlyOnRequest() throws {
    let (other, dangling) = (folder + "/other", folder + "/dangling")
    try WholeFile.write([2], to: other)
    try #require(symlink("missing", dangling) == 0)
    for taken in [file, dangling] {
      let error = #expect(throws: SystemCallError.self) { try FileSystem.rename(other, to: taken) }
      #expect(error?.errno == EEXIST)
    }
    #expect(try WholeFile.read(file) == [1])
    try FileSystem.rename(other, to: file, replacing: true)
    #expect(try WholeFile.read(file) == [2])
  }

  @Test func hardLinksShareTheirIdentity() throws {
    try #require(link(file, folder + "/link") == 0)
    let status = try #require(try FileStatus(folder + "/link"))
    #expect(status.kind == .regular && status.byteCount == 1 && status.linkCount == 2)
    #expect(try status.identity == FileStatus(file)?.identity)
    #expect(try status.identity != FileStatus(folder)?.identity)
  }
}
