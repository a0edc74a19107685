import ApusBase
import Glibc

// The disk under a member's store. Its files are real ones, so it is the kernel that refuses room, and a power cut is
// made of what they held before a write and after it.

extension MemberWorld {
  private typealias Files = [String: Bytes]

  private static let tree = "store.lmdb"
  private static let sectorBytes = 64

  /// A turn of the thread that writes the store's files.
  func runBackendTurn(_ thread: ReplayExecutor, of node: MemberNode) {
    if node.losesPowerInCommit {
      let before = files(of: node)
      let segments = segments(of: node)
      thread.runTurn()
      // A turn may also delete a segment, when the commit that has emptied it is durable.
      guard Set(segments).isSubset(of: self.segments(of: node)),
        let torn = tear(files(of: node), before: before)
      else { return }
      oracle.counts.tornCommits += 1
      crash(node, power: true, "loses power in a commit")
      for (name, bytes) in torn { try? WholeFile.write(bytes, to: "\(node.folder)/\(name)") }
    } else if node.files.isFull, let bytes = roomLeft(to: node) {
      Self.withFilesLimited(to: bytes, thread.runTurn)
    } else {
      thread.runTurn()
    }
  }

  /// The next process gets copies of the files that the store writes: nothing of the old one can change them any more.
  /// Commits of the store are durable when they are reported, as its file's own code promises.
  func moveStore(_ node: MemberNode) {
    let next = "\(root)/\(node.id)-\(node.incarnation)"
    mkdir(next, 0o700)
    for (name, bytes) in files(of: node) { try? WholeFile.write(bytes, to: "\(next)/\(name)") }
    for name in segments(of: node) { link("\(node.folder)/\(name)", "\(next)/\(name)") }
    try? Directory.removeAll(node.folder)
    node.folder = next
  }

  /// The store's names for files of the log, and for snapshots.
  func segments(of node: MemberNode) -> [String] {
    names(of: node).filter { $0.hasSuffix(".segment") }
  }

  private func names(of node: MemberNode) -> [String] { (try? Directory.names(node.folder)) ?? [] }

  /// Without its segments.
  private func files(of node: MemberNode) -> Files {
    var files = Files()
    for name in names(of: node)
    where name == Self.tree || name.hasSuffix(".packed") || name.hasPrefix("received-") {
      files[name] = try? WholeFile.read("\(node.folder)/\(name)")
    }
    return files
  }

  /// The tree is as it was. Of the values that were added, files are cut off anywhere, and sectors are lost.
  ///
  /// - Returns: nil if nothing was committed.
  private func tear(_ after: Files, before: Files) -> Files? {
    guard after[Self.tree] != before[Self.tree] else { return nil }
    var torn = before
    for (name, written) in after.sorted(by: { $0.key < $1.key }) where name.hasSuffix(".packed") {
      let durable = before[name]?.count ?? 0
      guard written.count > durable else { continue }
      var bytes = Bytes(written.prefix(draw(durable...written.count)))
      for start in stride(from: durable, to: bytes.count, by: Self.sectorBytes)
      where chance(1, of: 2) {
        for position in start..<min(start + Self.sectorBytes, bytes.count) { bytes[position] = 0 }
      }
      torn[name] = bytes
    }
    return torn
  }

  /// How long a file may be: it ends in the midst of values, or of the tree's pages.
  ///
  /// - Returns: nil while a snapshot waits, as a member without room for that ends.
  private func roomLeft(to node: MemberNode) -> Int? {
    let files = files(of: node)
    guard !files.keys.contains(where: { $0.hasPrefix("received-") }) else { return nil }
    return draw(0...(chance(1, of: 2) ? Self.valueFileBytes : files[Self.tree]?.count ?? 0))
  }

  /// A write comes up short at the limit, and the next fails with EFBIG (setrlimit(2)), which the store takes for a full disk.
  private static func withFilesLimited(to bytes: Int, _ body: () -> Void) {
    let resource = __rlimit_resource_t(RLIMIT_FSIZE.rawValue)
    var usual = rlimit()
    getrlimit(resource, &usual)
    var limit = rlimit(rlim_cur: min(rlim_t(bytes), usual.rlim_max), rlim_max: usual.rlim_max)
    signal(SIGXFSZ, SIG_IGN)
    setrlimit(resource, &limit)
    body()
    setrlimit(resource, &usual)
  }
}
