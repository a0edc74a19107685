import ApusBase
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf

/// The calls that wait for nobody: Proclaim, Resign, Leader and Unlock.
struct BriefMachine: ConcurrencyMachine {
  enum Request {
    case proclaim(V3electionpb_ProclaimRequest)
    case resign(V3electionpb_ResignRequest)
    case leader(name: Data)
    case unlock(key: Data)
  }

  private let request: Request
  private(set) var isFinished = false

  init(_ request: Request) { self.request = request }

  mutating func handle(_ event: ConcurrencyEvent) -> [ConcurrencyAction] {
    guard !isFinished else { return [] }
    switch event {
    case .started: return start()
    case .granted(let lease): return ask(lease: lease)
    case .answered(let response): return finish(answer(response))
    case .failed(let error): return finish(.fail(error))
    case .cancelled: return finish()
    default: return []
    }
  }

  private mutating func start() -> [ConcurrencyAction] {
    switch request {
    case .proclaim(let request):
      guard request.hasLeader else { return finish(.fail(.missingLeaderField)) }
      return request.leader.lease == 0 ? [.grantLease] : ask(lease: request.leader.lease)
    case .resign(let request):
      return request.hasLeader ? ask(lease: 0) : finish(.fail(.missingLeaderField))
    case .leader, .unlock: return ask(lease: 0)
    }
  }

  private mutating func finish(_ actions: ConcurrencyAction...) -> [ConcurrencyAction] {
    isFinished = true
    return actions
  }

  private func ask(lease: LeaseID) -> [ConcurrencyAction] {
    switch request {
    case .proclaim(let request):
      let leader = request.leader
      let put = Etcdserverpb_RequestOp.put(leader.key, request.value, lease)
      return [.write(.ifCreated(leader.key, at: leader.rev, then: [put]))]
    case .resign(let request):
      let leader = request.leader
      return [.write(.ifCreated(leader.key, at: leader.rev, then: [.delete(leader.key)]))]
    case .leader(let name): return [.read(.always([Contest(name: name).oldest]))]
    case .unlock(let key): return [.write(.always([.delete(key)]))]
    }
  }

  private func answer(_ response: Etcdserverpb_TxnResponse) -> ConcurrencyAction {
    switch request {
    case .proclaim:
      guard response.succeeded else { return .fail(.electionNotLeader) }
      return .reply(V3electionpb_ProclaimResponse.with { $0.header = response.header })
    case .resign:
      return .reply(V3electionpb_ResignResponse.with { $0.header = response.header })
    case .leader:
      guard let leader = response.responses.first?.responseRange.kvs.first else {
        return .fail(.electionNoLeader)
      }
      return .reply(
        V3electionpb_LeaderResponse.with {
          $0.header = response.header
          $0.kv = leader
        })
    case .unlock:
      return .reply(V3lockpb_UnlockResponse.with { $0.header = response.header })
    }
  }
}
