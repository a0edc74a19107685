import ApusBase
import EtcdAPI
import Foundation
import Testing

@testable import StoreActor

struct WriteConflictsTests {
  private typealias Operation = Etcdserverpb_RequestOp
  private typealias Write = (Data) -> Bool

  private func isAccepted(_ operations: [Operation]) -> Bool {
    (try? RequestValidation.validate(.when(then: operations), maxOps: .max)) != nil
  }

  /// The rule in its plainest form. Returns the writes of the list, or nil after a conflict.
  private func writes(of operations: [Operation], after earlier: [Write] = []) -> [Write]? {
    var own: [Write] = []
    for case .requestDeleteRange(let delete) in operations.map(\.request) {
      own.append {
        delete.rangeEnd.isEmpty
          ? $0 == delete.key
          : !$0.lexicographicallyPrecedes(delete.key)
            && $0.lexicographicallyPrecedes(delete.rangeEnd)
      }
    }
    for case .requestTxn(let txn) in operations.map(\.request) {
      guard let success = writes(of: txn.success, after: earlier + own),
        let failure = writes(of: txn.failure, after: earlier + own)
      else { return nil }
      own += success + failure
    }
    for case .requestPut(let put) in operations.map(\.request) {
      if (earlier + own).contains(where: { $0(put.key) }) { return nil }
      own.append { $0 == put.key }
    }
    return own
  }

  private func draw(depth: Int, _ random: inout SeededGenerator) -> [Operation] {
    (0..<Int.random(in: 0...3, using: &random)).map { _ in
      let key = Int.random(in: 10..<20, using: &random)
      return switch Int.random(in: 0..<(depth > 0 ? 10 : 6), using: &random) {
      case 0: .delete("\(key)")
      case 1: .delete("\(key)", to: "\(key + Int.random(in: -1...3, using: &random))")
      case 2: .delete("\(key)", to: "\0")
      case 3...5: .put("\(key)")
      default:
        .txn(.when(then: draw(depth: depth - 1, &random), else: draw(depth: depth - 1, &random)))
      }
    }
  }

  @Test func agreesWithThePlainRule() {
    var (random, accepted) = (SeededGenerator(seed: 1), 0)
    for _ in 0..<3_000 {
      let operations = draw(depth: 3, &random)
      let expected = writes(of: operations) != nil
      #expect(isAccepted(operations) == expected, "\(operations)")
      if expected { accepted += 1 }
    }
    #expect((300..<2_700).contains(accepted))
  }

  @Test func findsOneConflictAmongManyRenames() {
    let renames = (0..<5_000).flatMap { [Operation.delete("old/\($0)"), .put("new/\($0)")] }
    #expect(isAccepted(renames))
    #expect(!isAccepted(renames + [.put("old/1234")]))
  }
}
