import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

/// The store must not keep a read whose client has gone, at whichever stage that happens.
@Suite struct AbandonedReadTests {
  private let server: TestServer
  private let list = Etcdserverpb_RangeRequest.with {
    ($0.key, $0.rangeEnd) = (Data([1]), Data([2]))
  }

  init() throws { server = try TestServer() }

  private func takeStoreInputs() -> [String] {
    server.services.flushPipeline()
    return server.member.takeStoreInputs().compactMap { input in
      switch input {
      case .read: "read"
      case .endRead: "end"
      default: nil
      }
    }
  }

  @Test(arguments: [APIMethod.range, .rangeStream], [false, true])
  func whileRaftConfirmsIt(method: APIMethod, timesOut: Bool) throws {
    let rpc = try server.call(method, list, timeout: .milliseconds(300)).rpc
    let round = try #require(server.takeReadIndexes().first)
    if timesOut { server.wait(.milliseconds(400)) } else { server.cancel(rpc) }
    server.confirm(round)
    #expect(!takeStoreInputs().contains("read"))
  }

  @Test func inTheIterationInWhichItArrived() throws {
    var request = list
    request.serializable = true
    server.cancel(try server.call(.range, request).rpc)
    #expect(takeStoreInputs() == ["read", "end"])
  }

  @Test func outputThatNobodyExpectsEndsItsRead() {
    server.receive(.pieces(AnswerPieces(id: 5, pieces: [[1]])))
    server.receive(.deferred(id: 7))
    #expect(takeStoreInputs() == ["end", "end"])
  }
}
