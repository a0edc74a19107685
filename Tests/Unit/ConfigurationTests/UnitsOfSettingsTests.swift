import ApusBase
import ApusObservability
import Testing

@testable import ApusConfiguration

@Suite struct UnitsOfSettingsTests {
  static let accepted: [(String, String, FlagValue)] = [
    ("backup-retention", "30d", .duration(.seconds(2_592_000))),
    ("backup-retention", "1 Week 12h", .duration(.seconds(648_000))),
    ("backup-retention", "0", .duration(.zero)),
    ("memory-budget", "1GiB", .unsigned(1_073_741_824)),
    ("memory-budget", "1.5 GB", .unsigned(1_500_000_000)),
    ("max-request-bytes", "0x1B", .unsigned(27)),
    ("quota-backend-bytes", "8Gi", .signed(8_589_934_592)),
    ("quota-backend-bytes", "-1", .signed(-1)),
    ("election-timeout", "2500", .unsigned(2500)),
    ("election-timeout", "2.5s", .unsigned(2500)),
    ("auth-token-ttl", "5m", .unsigned(300)),
  ]

  @Test(arguments: accepted)
  func flagsAndFilesAgree(flag: String, text: String, value: FlagValue) throws {
    #expect(try FlagValue(text, kind: #require(FlagTable.kind(named: flag))) == value)
    #expect(try ConfigurationFile.read("\(flag): \(text)").values[flag] == value)
  }

  @Test(arguments: [
    "backup-retention: 30", "backup-retention: 2592000000", "backup-retention: 1M",
    "backup-retention: 1,5d", "backup-retention: 1 000h", "backup-retention: 5124095.9h",
    "scrub-interval: 24", "hash-check-interval: 60", "backup-snapshot-interval: 6",
    "memory-budget: 1,024MB", "memory-budget: 1.5", "memory-budget: -1GB", "memory-budget: 9999PB",
    "election-timeout: 1500us", "election-timeout: -1s",
  ])
  func refused(line: String) {
    #expect(throws: ConfigurationFile.Failure.self) { try ConfigurationFile.read(line) }
    let parts = line.split(separator: ": ").map(String.init)
    #expect(FlagAdvice.problem(flag: parts[0], value: parts[1]) != nil)
  }

  @Test func nanosecondsKeepTheirMeaningInFiles() throws {
    let file = try ConfigurationFile.read("backup-retention: 3600000000000\ncorrupt-check-time: 30")
    #expect(file.values.duration("backup-retention") == .seconds(3600))
    #expect(file.values.duration("corrupt-check-time") == .nanoseconds(30))
    #expect(file.records.map { $0.text("key") } == ["corrupt-check-time"])
  }

  @Test func printedValuesAreAccepted() throws {
    for bytes: Int64 in [5, 37_000, 2_100_000_000, 1_000_000_000_000_000] {
      #expect(try ByteSize.parse(NumberText.size(bytes)) == bytes)
    }
    for seconds in [0.25, 1.5, 720, 10_800, 3_456_000] {
      #expect(try GoDuration.parse(NumberText.time(seconds: seconds)) == .seconds(seconds))
    }
  }
}
