import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import StoreActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI

@Suite struct BacklogTests {
  @Test func callsAreRefusedUntilTheStoreHasCaughtUp() throws {
    let server = try TestServer()
    let get = Etcdserverpb_RangeRequest.with { ($0.key, $0.serializable) = (.init([1]), true) }
    while !server.member.store.isBacklogged { server.member.store.send(.tick) }
    let refused = try server.call(.range, get).client
    #expect(refused.status == GRPCStatus(.tooManyRequests))
    #expect(server.takeReads().isEmpty)

    let served = try server.call(.range, get).client
    #expect(served.status == nil)
    #expect(server.takeReads().count == 1)
  }
}
