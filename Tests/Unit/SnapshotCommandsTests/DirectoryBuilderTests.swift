import ApusCommandKit
import ApusSnapshotCommands
import Foundation
import Testing

@testable import ApusConfiguration

/// A folder that is gone after the test.
private final class Folder {
  let path = NSTemporaryDirectory() + "apusutl-" + UUID().uuidString

  init() throws {
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
  }

  deinit { try? FileManager.default.removeItem(atPath: path) }

  /// Everything below a directory, sorted.
  func names(in directory: String = "") -> [String] {
    (FileManager.default.subpaths(atPath: path + "/" + directory) ?? []).sorted()
  }

  func make(_ file: String) throws {
    let place = path + "/" + file
    try FileManager.default.createDirectory(
      atPath: (place as NSString).deletingLastPathComponent, withIntermediateDirectories: true)
    try Data("x".utf8).write(to: URL(fileURLWithPath: place))
  }
}

private func touch(_ path: String) {
  _ = FileManager.default.createFile(atPath: path, contents: nil)
}

@Suite struct DirectoryBuilderTests {
  @Test func aMemberAppearsWhole() throws {
    let folder = try Folder()
    let builder = try DirectoryBuilder(MemberDirectory(folder.path + "/a/b/"))
    try builder.checkPlace()
    try builder.build { place in
      touch(place.member + "/file")
      #expect(
        folder.names() == ["a", "a/b", "a/b/restore.tmp"] + [
          "a/b/restore.tmp/member", "a/b/restore.tmp/member/file",
        ])
    }
    #expect(folder.names(in: "a/b") == ["member", "member/file"])
  }

  @Test func aFailureLeavesNothing() throws {
    let folder = try Folder()
    let failure = CommandFailure(1, "no")
    let builder = try DirectoryBuilder(
      MemberDirectory(folder.path + "/new", walDirectory: folder.path + "/log"))
    #expect(throws: failure) {
      try builder.build { (place) throws(CommandFailure) in
        touch(place.member + "/file")
        touch(place.wal)
        throw failure
      }
    }
    #expect(folder.names() == [])
  }

  @Test func whatAnInterruptedRestoreLeftIsReplaced() throws {
    let folder = try Folder()
    try folder.make("d/restore.tmp/member/old")
    try folder.make("log.restore/old")
    let builder = try DirectoryBuilder(
      MemberDirectory(folder.path + "/d", walDirectory: folder.path + "/log"))
    try builder.checkPlace()
    try builder.build { place in
      touch(place.member + "/new")
      touch(place.wal)
    }
    #expect(folder.names() == ["d", "d/member", "d/member/new", "log"])
  }

  @Test(arguments: [
    ("d/member/wal", "d/member/wal"), ("d/./member//log/", "d/member/log"), ("d/wal", "d/wal"),
    ("log/", "log"), ("far/log", "far/log"),
  ])
  func theWALArrivesWhereverItIsWanted(given: String, place: String) throws {
    let folder = try Folder()
    let builder = try DirectoryBuilder(
      MemberDirectory(folder.path + "/d/", walDirectory: folder.path + "/" + given))
    try builder.checkPlace()
    try builder.build { unfinished in
      try? FileManager.default.createDirectory(
        atPath: unfinished.wal, withIntermediateDirectories: true)
      touch(unfinished.wal + "/segment")
    }
    #expect(folder.names(in: place) == ["segment"])
    #expect(!folder.names().contains { $0.contains("restore") })
  }

  @Test func whatIsThereStays() throws {
    let folder = try Folder()
    try folder.make("d/something")
    try folder.make("log")
    #expect(
      throws: CommandFailure(
        1, "data-dir \"\(folder.path)/d\" not empty or could not be read")
    ) { try DirectoryBuilder(MemberDirectory(folder.path + "/d")).checkPlace() }
    #expect(throws: CommandFailure(1, "wal-dir \"\(folder.path)/log\" exists")) {
      try DirectoryBuilder(
        MemberDirectory(folder.path + "/e", walDirectory: folder.path + "/log")
      ).checkPlace()
    }
  }
}
