import Glibc

/// What stat(2) says about the output of a log.
struct FileFacts {
  private var status = stat()

  init?(path: String) { guard stat(path, &status) == 0 else { return nil } }
  init?(descriptor: Int32) { guard fstat(descriptor, &status) == 0 else { return nil } }

  var kind: mode_t { status.st_mode & S_IFMT }
  var bytes: Int { Int(status.st_size) }
  var isRemoved: Bool { status.st_nlink == 0 }

  func isSame(as other: FileFacts?) -> Bool {
    status.st_dev == other?.status.st_dev && status.st_ino == other?.status.st_ino
  }
}
