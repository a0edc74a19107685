import EtcdClient
import Logging
import ServiceLifecycle
import Testing

/// Unless a test waits for a keepalive, its TTL is so long that only a revocation can delete a key.
@Suite(.timeLimit(.minutes(1))) struct ServiceTests {
  private struct Failure: Error {}

  @Test func aShutdownEndsTheWorkThenTheLeasesThenTheClient() async throws {
    let (client, observer, events) = (try connect(), try connect(), Mailbox<String>())
    let lease = EtcdClient.LeaseService(client: client, ttl: .seconds(600)) { lease in
      try await client.put("registered", "", lease: lease)
      events.send("ready")
    }
    let election = EtcdClient.ElectionService(
      client: client, election: "leader", candidate: "a", ttl: .seconds(600)
    ) { _ in
      events.send("ready")
      await waitForCancellation()
      let slowCleanup = Task {
        try await Task.sleep(for: .milliseconds(500))
        return try await client.count(.all)
      }
      events.send("\(try await slowCleanup.value) keys after the work")
    }
    try await running(client, lease, election) {
      for _ in 0..<2 { #expect(await events.next() == "ready") }
    }
    #expect(await events.next() == "2 keys after the work")
    #expect(try await observer.count(.all) == 0)
    let error = await #expect(throws: EtcdClientError.self) { try await client.count(.all) }
    #expect(error?.code == .cancelled)
  }

  @Test func anErrorOfTheWorkEndsTheGroupAndRevokesAllLeases() async throws {
    let (client, observer, registered) = (try connect(), try connect(), Mailbox<Void>())
    let lease = EtcdClient.LeaseService(client: client, ttl: .seconds(600)) { lease in
      try await client.put("registered", "", lease: lease)
      registered.send(())
    }
    let election = EtcdClient.ElectionService(
      client: client, election: "leader", candidate: "a", ttl: .seconds(600)
    ) { _ in
      await registered.next()
      throw Failure()
    }
    let group = ServiceGroup(services: [client, lease, election], logger: Logger(label: "test"))
    await #expect(throws: Failure.self) { try await group.run() }
    #expect(try await observer.count(.all) == 0)
  }

  @Test func aLostLeaseIsReplaced() async throws {
    let (client, leases) = (try connect(), Mailbox<EtcdClient.Lease>())
    try await running(EtcdClient.LeaseService(client: client, ttl: .seconds(5)) { leases.send($0) })
    {
      try await client.revoke(try #require(await leases.next()))
      let second = try #require(await leases.next())
      #expect(try await client.timeToLive(of: second) != nil)
    }
  }

  @Test func aLeaderThatGivesUpCampaignsAgain() async throws {
    let (client, tokens) = (try connect(), Mailbox<Int64>())
    let election = EtcdClient.ElectionService(
      client: client, election: "leader", candidate: "a", ttl: .seconds(600)
    ) { leadership in
      tokens.send(leadership.fencingToken)
      throw CancellationError()
    }
    try await running(election) {
      let (first, second) = (try #require(await tokens.next()), try #require(await tokens.next()))
      #expect(first < second)
    }
  }

  @Test func aLeaderWhoseKeyIsDeletedStopsAndCampaignsAgain() async throws {
    let (client, events) = (try connect(), Mailbox<String>())
    let election = EtcdClient.ElectionService(
      client: client, election: "leader", candidate: "a", ttl: .seconds(600)
    ) { _ in
      events.send("leads")
      await waitForCancellation()
      events.send("stops")
    }
    try await running(election) {
      #expect(await events.next() == "leads")
      try await client.delete(.all)
      #expect(await [events.next(), events.next()] == ["stops", "leads"])
    }
  }
}
