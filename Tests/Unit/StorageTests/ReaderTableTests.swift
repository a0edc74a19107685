import ApusBase
import ApusTestSupport
import Glibc
import Testing

@testable import ApusStorage

@Suite struct ReaderTableTests {
  /// A copy of a directory on btrfs has a link to the original's table. On another machine that
  /// link leads nowhere.
  @Test(arguments: ["table", "missing/table"]) func aCopiedLinkIsNotFollowed(target: String) throws
  {
    let scratch = try ScratchDirectory()
    let directory = scratch.file("store")
    _ = try Backend.create(directory: directory, options: testOptions)
    let original = Bytes(repeating: 7, count: 100)
    try TestFile.write(original, scratch.file("table"))
    let link = directory + "/" + StoreFile.dataLock
    try #require(unlink(link) == 0 && symlink(scratch.file(target), link) == 0)
    let copy = try Backend.open(directory: directory, options: testOptions)
    try copy.commit(WriteBatch(), consistentIndex: 1, term: 1)
    #expect(try TestFile.read(scratch.file("table")) == original)
  }
}
