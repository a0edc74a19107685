import Testing

@testable import ApusConfiguration

@Suite struct RangeTests {
  @Test func theLargestNumbersActLikeTheirBounds() throws {
    let flags = ["max-request-bytes", "snapshot-count", "write-window-bytes"]
    let (member, _) = try configuration(flags.map { "--\($0)=\(UInt64.max)" })
    #expect(member.maxRequestBytes == 2_146_959_359)
    #expect(member.snapshotCount == 1 << 50)
    #expect(member.writeWindowBytes == 1 << 50)
  }

  /// If the number wrapped around, the member would compact all history at once.
  @Test func theLongestRetentionStaysLong() throws {
    let (member, _) = try configuration(["--auto-compaction-retention=\(Int64.max)"])
    #expect(member.autoCompaction == .periodic(.nanoseconds(Int64.max)))
  }

  @Test func negativeValuesThatEtcdAcceptsActLikeZero() throws {
    let (member, _) = try configuration([
      "--grpc-keepalive-interval=-1s", "--backend-batch-limit=-1",
    ])
    #expect(member.keepaliveInterval == .zero)
    #expect(member.backendBatchLimit == 10_000)
  }

  @Test func aPortBeyond16BitsIsRefused() throws {
    let exit = try refusal(["--listen-metrics-urls=http://127.0.0.1:65536"])
    #expect(exit.reason == "--listen-metrics-urls has the invalid port 65536; the largest is 65535")
  }
}
