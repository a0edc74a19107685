import ApusActors
import ApusBase
import Glibc
import Testing

@Suite struct UnlinkedFileTests {
  /// As `tar` has while it makes a backup.
  @Test func aFileThatIsBeingReadDoesNotShrink() throws {
    let unlinked = UnlinkedFile(try File(temporaryIn: "/tmp", prefix: "apus-unlinked-"))
    let reader = try File(unlinked.file.path, O_RDONLY)
    try unlinked.file.truncate(to: 20 << 20)
    try FileSystem.removeExisting(unlinked.file.path)
    #expect(unlinked.shrink(by: 8 << 20))
    let count = try reader.byteCount()
    #expect(count == 20 << 20)
  }

  /// As a backup by `cp -l` has one.
  @Test(.enabled(if: ![.overlay, .other].contains(FileSystemKind(at: "/tmp"))))
  func aFileShrinksOnlyOnceItsLastNameIsGone() throws {
    let unlinked = UnlinkedFile(try File(temporaryIn: "/tmp", prefix: "apus-unlinked-"))
    let path = unlinked.file.path
    func byteCount() throws -> Int { try unlinked.file.byteCount() }
    try unlinked.file.truncate(to: 20 << 20)
    try FileSystem.link(path, to: path + "-link")
    try UnlinkedFile.remove(path)
    #expect(try !FileSystem.exists(path))
    #expect(try unlinked.shrink(by: 8 << 20) && byteCount() == 20 << 20)
    try FileSystem.removeExisting(path + "-link")
    #expect(try !unlinked.shrink(by: 8 << 20) && byteCount() == 12 << 20)
  }
}
