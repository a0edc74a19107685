import ApusActors
import ApusBase
import Glibc
import Testing

@Suite struct UnlinkedFileTests {
  /// As `tar` has while it makes a backup.
  @Test func aFileThatIsBeingReadDoesNotShrink() throws {
    let path = "/tmp/apus-unlinked-read-\(getpid())"
    let descriptor = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    let reader = open(path, O_RDONLY | O_CLOEXEC)
    try #require(ftruncate(descriptor, 20 << 20) == 0 && reader >= 0 && unlink(path) == 0)
    defer { close(reader) }
    let file = UnlinkedFile(descriptor)
    #expect(file.shrink(by: 8 << 20) && lseek(reader, 0, SEEK_END) == 20 << 20)
  }

  /// As a backup by `cp -l` has one.
  @Test(.enabled(if: ![.overlay, .other].contains(FileSystemKind(at: "/tmp"))))
  func aFileShrinksOnlyOnceItsLastNameIsGone() throws {
    let path = "/tmp/apus-unlinked-\(getpid())"
    let descriptor = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    try #require(ftruncate(descriptor, 20 << 20) == 0 && link(path, path + "-link") == 0)
    let file = UnlinkedFile(descriptor)
    defer { withExtendedLifetime(file) {} }
    #expect(UnlinkedFile.unlink(path) == 0 && access(path, F_OK) != 0)
    #expect(file.shrink(by: 8 << 20) && lseek(descriptor, 0, SEEK_END) == 20 << 20)
    unlink(path + "-link")
    #expect(!file.shrink(by: 8 << 20) && lseek(descriptor, 0, SEEK_END) == 12 << 20)
  }
}
