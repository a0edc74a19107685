import ApusScheduling
import Testing

struct FairQueueTests {
  private typealias Queue = FairQueue<String, Int>

  private func drain(_ queue: inout Queue, where isReady: (Int) -> Bool = { _ in true }) -> [Int] {
    var elements: [Int] = []
    while let (element, _) = queue.popFirst(where: isReady) { elements.append(element) }
    return elements
  }

  @Test func equalCostsGiveRoundRobin() {
    var queue = Queue()
    for element in [1, 2, 3] { queue.append(element, of: "a") }
    for element in [11, 12] { queue.append(element, of: "b") }
    queue.prepend(10, of: "b")
    let order = drain(&queue)
    #expect(order == [1, 10, 2, 11, 3, 12])
  }

  @Test func cheapElementsPassCostlyOnes() {
    var queue = Queue(quantum: 4096)
    for element in 0..<30 { queue.append(element, cost: 1_000_000, of: "large") }
    for element in 100..<103 { queue.append(element, cost: 2048, of: "small") }
    let order = drain(&queue)
    #expect(order == [0, 100, 101, 102] + Array(1..<30))
  }

  @Test func clientsGetEqualCostAndKeepTheirOrder() {
    var queue = Queue(quantum: 4096)
    for element in 0..<1000 {
      queue.append(element, cost: 50_000, of: "large")
      queue.append(10_000 + element, cost: 5_000, of: "small")
    }
    let order = drain(&queue)
    #expect(order.filter { $0 < 10_000 } == Array(0..<1000))
    #expect((98...102).contains(order.prefix { $0 != 10_999 }.count { $0 < 10_000 }))
  }

  @Test func aSkippedClientDelaysNoOther() {
    var queue = Queue(quantum: 10)
    queue.append(1, of: "a")
    for element in [2, 3] { queue.append(element, cost: 1000, of: "b") }
    let order = [drain(&queue) { $0 != 1 }, drain(&queue)]
    #expect(order == [[2, 3], [1]])
  }

  @Test func updatingKeepsTheTurnsAndForgetsEmptyClients() {
    var queue = Queue()
    for (element, client) in [(1, "a"), (2, "b"), (3, "c"), (4, "c"), (5, "a")] {
      queue.append(element, of: client)
    }
    queue.update { $0.isMultiple(of: 2) ? nil : $0 * 10 }
    let (hasClient, order) = (queue.contains("b"), drain(&queue))
    #expect(!hasClient && order == [10, 30, 50])
  }

  @Test func manyClientsAreAllServed() {
    var queue = Queue(quantum: 4096)
    for element in 0..<100_000 { queue.append(element, cost: 10, of: "\(element)") }
    let order = drain(&queue)
    #expect(order == Array(0..<100_000))
  }
}
