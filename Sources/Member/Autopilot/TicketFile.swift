import ApusAutopilot
import ApusBase
import ApusConfiguration
import ApusDataDirectory
import FoundationEssentials
import Glibc

/// The file in the data directory that holds the ``Ticket`` of a process that is not a member.
struct TicketFile {
  private let directory: String

  init(_ layout: MemberDirectory) { directory = layout.path }

  var path: String { directory + "/joining" }

  /// Returns nil if there is no ticket.
  func read() throws(PathError) -> Ticket? {
    guard Path.exists(path) else { return nil }
    let bytes = try WholeFile.read(path, bytesMax: 1 << 20)
    if let ticket = try? JSONDecoder().decode(Ticket.self, from: Data(bytes)) { return ticket }
    // A damaged ticket may have said that a cluster exists.
    var ticket = Ticket()
    ticket.knowsCluster = true
    return ticket
  }

  /// Replaces the ticket atomically and durably.
  func write(_ ticket: Ticket) throws {
    try DurableDirectory.make(directory)
    let temporary = path + ".tmp"
    try WholeFile.write(Bytes(try JSONEncoder().encode(ticket)), to: temporary)
    let file = open(temporary, O_WRONLY | O_CLOEXEC)
    defer { if file >= 0 { close(file) } }
    guard file >= 0, fsync(file) == 0, rename(temporary, path) == 0 else {
      throw StorageError("cannot write \(path): \(SystemText.error(errno))")
    }
    try DurableDirectory.sync(directory)
  }

  /// Must be called before Raft starts, in every mode.
  func remove() throws(PathError) {
    guard Path.exists(path) else { return }
    try Directory.removeAll(path)
    try DurableDirectory.sync(directory)
  }
}
