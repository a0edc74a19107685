// The story of a slow disk.

import ApusBase
import EtcdAPI
import EtcdClient

extension Demo {
  static let syncDelay = "300ms"
  /// Long enough for the member to find that it is slow.
  private static let writingTime = Duration.seconds(5)

  func tellOfSlowDisk() async throws(DemoEnd) {
    let slow = DemoFolder.members.count - 1
    let name = DemoFolder.members[slow]
    let client = try makeClient([folder.endpoints[slow]])
    defer { client.close() }
    shell.say(
      "This demo runs three members, and adds \(Self.syncDelay) to each WAL fsync of \(name).")
    let probe = DemoProbe(client: client, endpoints: folder.endpoints)
    try await startCluster(probe)

    title("Make \(name) the leader")
    guard let status = try? await client.status(endpoint: Endpoint(folder.endpoints[slow]))
    else { throw .broken("\(name) does not respond") }
    try await type(["apusctl", "move-leader", status.header.memberID.hex])

    title("A client writes a key to \(name) every 5 ms")
    try await type(["apusctl", "put", "greeting", "hello, swift"])
    let writer = SteadyWriter(client)
    try await whileWriting(writer) { () throws(DemoEnd) in
      try await rest(Self.writingTime)
      guard let p90 = writer.p90 else { throw .broken("no write succeeds: \(writer.lastError)") }
      shell.say(
        "90 % of the writes took at most \(Self.milliseconds(p90)). Each is acknowledged once the "
          + "other two members have it on disk.", .green)
      title("The operator still sees the slow disk")
      shell.show(["apusctl", "doctor"])
      // Its findings make the command fail.
      shell.say(try await perform(["apusctl", "doctor"]).output)
    }
    try await verify(writer, client)
  }
}
