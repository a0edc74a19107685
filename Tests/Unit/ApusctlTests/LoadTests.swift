import Synchronization
import Testing

@testable import ApusCommandKit
@testable import apusctl

private func judge(_ result: LoadResult) -> (hasPassed: Bool, text: String) {
  let text = Mutex("")
  let console = Console(
    write: { bytes in text.withLock { $0 += String(decoding: bytes, as: UTF8.self) } },
    writeError: { _ in }, readLine: { InputLine(hasEnd: false) }, readAll: { [] })
  let hasPassed = PerformanceCheck.judge(result, perSecond: 10, console)
  return (hasPassed, text.withLock { $0 })
}

@Suite struct LoadTests {
  @Test func aGoodLoad() {
    var result = LoadResult()
    for _ in 0..<10 { result.record(seconds: 0.125) }
    for _ in 0..<10 { result.record(seconds: 0.25) }
    result.elapsed = 2
    let verdict = judge(result)
    #expect(verdict.hasPassed)
    #expect(
      verdict.text == """
        PASS: Throughput is 11 writes/s
        PASS: Slowest request took 0.250000s
        PASS: Stddev is 0.062500s
        PASS

        """)
  }

  @Test func aBadLoad() {
    var result = LoadResult()
    result.record(seconds: 0.6)
    result.record(error: "etcdserver: too many requests")
    result.elapsed = 1
    let verdict = judge(result)
    #expect(!verdict.hasPassed)
    #expect(
      verdict.text == """
        FAIL: too many errors
        FAIL: ERROR(etcdserver: too many requests) -> 1
        FAIL: Throughput too low: 2 writes/s
        Slowest request took too long: 0.600000s
        PASS: Stddev is 0.000000s
        FAIL

        """)
  }
}
