// snapshot save, snapshot status

import ApusBase
import ApusCommandKit
import ApusSnapshotCommands
import ApusStorage
import EtcdAPI
import EtcdClient
import FoundationEssentials
import Glibc

enum SnapshotCommand {
  static let spec = CommandSpec(
    "snapshot", "", "Saves, checks and restores snapshot files", group: .cluster,
    subcommands: [
      CommandSpec(
        "save", "<filename>", "Downloads a snapshot from one member",
        examples: ["snapshot save backup.db --endpoints 10.0.1.10:2379"],
        details: """
          Downloads a snapshot from one member.

          It fails, and keeps any previous file, unless a quorum confirms that the member is up to
          date. Under the name etcdctl it only warns of that, unless --consistency=l is given.
          """,
        flags: [
          FlagSpec(
            "consistency", .string, "l", values: ["l", "s"],
            "l (linearizable) is always current; s (serializable) needs no quorum, but may be stale"
          )
        ], action: save),
      SnapshotStatusCommand.spec,
      RestoreCommand.spec,
    ])

  /// The image is followed by a SHA-256, and pages are multiples of a sector.
  private static let checksumBytes = 32
  private static let sectorBytes = 512
  /// Behind a proxy, the first download may come from a healthy member that lags for a moment.
  private static let downloadsMax = 3
  /// How long a command that goes on in any case waits for a quorum.
  private static let lenientTimeout = Duration.seconds(5)
  private static let rescue = "To save what the member has without a quorum, add --consistency=s"

  private static func failure(_ message: String) -> CommandFailure {
    CommandFailure(CommandFailure.Code.interrupted, message)
  }

  @Sendable
  private static func save(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("snapshot save expects one argument <filename>")
    }
    let consistency = call.flags.string("consistency")
    guard consistency == "l" || consistency == "s" else {
      throw CommandFailure(
        CommandFailure.Code.badFeature, "unknown consistency flag \(GoText.quote(consistency))")
    }
    let session = try await call.connect()
    guard session.endpoints.count == 1 else {
      let given = session.endpoints.map(\.description).joined(separator: " ")
      throw failure("snapshot must be requested to one selected node, not multiple [\(given)]")
    }
    let path = call.positionals[0]
    let part = path + ".part"
    let file = try create(part)
    let version: String
    do throws(CommandFailure) {
      version =
        consistency == "s"
        ? try await receive(into: file, session)
        : try await receiveCurrent(into: file, session, call)
    } catch {
      try? FileSystem.remove(part)
      throw error
    }
    do throws(SystemCallError) {
      try DurableDirectory.rename(part, to: path, replacing: true)
    } catch {
      throw failure("could not rename \(part) to \(path) (\(error))")
    }
    call.console.print("Snapshot saved at \(path)")
    if !version.isEmpty { call.console.print("Server version \(version)") }
  }

  private static func create(_ path: String) throws(CommandFailure) -> File {
    do { return try File(path, O_WRONLY | O_CREAT | O_TRUNC) } catch {
      throw failure("could not open \(path) (\(error))")
    }
  }

  /// Like ``receive(into:_:)``, for a snapshot that must pass a ``SnapshotBarrier``.
  private static func receiveCurrent(
    into file: borrowing File, _ session: Session, _ call: Invocation
  ) async throws(CommandFailure) -> String {
    // Installers such as Kubespray rescue a survivor's data with etcdctl, and pass no flag.
    let isLenient = call.isCalledAsEtcdTool && !call.flags.isSet("consistency")
    func doubt(_ reason: String) throws(CommandFailure) {
      let text = "the snapshot may lack recent writes, because \(reason)"
      guard isLenient else {
        throw failure("\(text). Nothing was saved. Try another member. \(rescue)")
      }
      call.console.printError("Warning: \(text)")
    }
    let timeout = isLenient ? min(session.commandTimeout, lenientTimeout) : session.commandTimeout
    let barrier: SnapshotBarrier
    do { barrier = try await SnapshotBarrier(session, timeout: timeout) } catch {
      // The download would fail too, and for a reason that has nothing to do with a quorum.
      if error.lacksPermission || error.connectionError != nil && timeout == session.commandTimeout
      {
        throw CommandFailure(error, code: CommandFailure.Code.interrupted)
      }
      try doubt("no quorum has confirmed that \(session.endpoints[0]) is up to date (\(error))")
      return try await receive(into: file, session)
    }
    var version = ""
    var reason = "it comes from a member that has not reached revision \(barrier.revision)"
    for _ in 1...downloadsMax {
      version = try await receive(into: file, session)
      do { if try barrier.isPassed(bySnapshotAt: file.path) { return version } } catch {
        reason = "it cannot be read (\(error))"
        break
      }
    }
    try doubt(reason)
    return version
  }

  /// Writes the stream to a file and makes it durable; returns the server's version.
  private static func receive(
    into file: borrowing File, _ session: Session
  ) async throws(CommandFailure) -> String {
    let code = CommandFailure.Code.interrupted
    do { try file.truncate(to: 0) } catch {
      throw failure("could not write the snapshot: \(error.reason)")
    }
    let stream = try await reporting(code: code) { () async throws(EtcdClientError) in
      try session.client.snapshot(endpoint: session.endpoints[0], timeout: session.longTimeout)
    }
    var version = ""
    var size = 0
    var bar: ProgressBar?
    defer { bar?.clear() }
    while true {
      let chunk = try await reporting(code: code) { () async throws(EtcdClientError) in
        try await stream.next()
      }
      guard let chunk else { break }
      if !chunk.version.isEmpty { version = chunk.version }
      let shown =
        bar ?? ProgressBar("saving", total: chunk.blob.count + Int(clamping: chunk.remainingBytes))
      shown.advance(chunk.blob.count)
      bar = shown
      do { try file.write(Bytes(chunk.blob), at: size) } catch {
        throw failure("could not write the snapshot: \(error.reason)")
      }
      size += chunk.blob.count
    }
    guard size % sectorBytes == checksumBytes else {
      throw failure("sha256 checksum not found [bytes: \(size)]")
    }
    do { try file.sync() } catch { throw failure("could not sync the snapshot: \(error.reason)") }
    return version
  }
}
