import Testing

@testable import ApusBackup

@Suite struct TimeTextTests {
  /// It is 2026-11-02T12:00:00Z in Berlin, whose summer time lasted from 29 March to 25 October.
  private func meaning(_ text: String) -> String {
    let summer: Range<Int64> = 1_774_746_000..<1_792_890_000
    do {
      return TimeText.precise(
        try TimeText.parse(text, now: 1_793_620_800_000) { summer.contains($0) ? 7200 : 3600 })
    } catch {
      return error.reason
    }
  }

  @Test(arguments: [
    ("2026-03-01T14:30:00Z", "2026-03-01T14:30:00.000Z"),
    ("2026-03-01t14:30:00.123456789z", "2026-03-01T14:30:00.123Z"),
    ("2026-03-01T14:30:00-05:30", "2026-03-01T20:00:00.000Z"),
    (" 2026-03-01  14:30:07 +0100\r\n", "2026-03-01T13:30:07.000Z"),
    ("2026-03-01 14:30 UTC", "2026-03-01T14:30:00.000Z"),
    ("2026-03-01 14:30", "2026-03-01T13:30:00.000Z"),
    ("2026-07-01T14:30:00", "2026-07-01T12:30:00.000Z"),
    ("2026-10-25 03:00", "2026-10-25T02:00:00.000Z"),
    ("0:30", "2026-11-01T23:30:00.000Z"),
    ("11:15Z", "2026-11-02T11:15:00.000Z"),
    ("10m", "2026-11-02T11:50:00.000Z"),
    ("-10m", "2026-11-02T11:50:00.000Z"),
    ("10m ago", "2026-11-02T11:50:00.000Z"),
    ("1h30m", "2026-11-02T10:30:00.000Z"),
    ("1.5 Hours ago", "2026-11-02T10:30:00.000Z"),
    ("2d", "2026-10-31T12:00:00.000Z"),
    ("@1793620000.5", "2026-11-02T11:46:40.500Z"),
    ("now", "2026-11-02T12:00:00.000Z"),
  ])
  func understood(text: String, expected: String) { #expect(meaning(text) == expected) }

  @Test(arguments: [
    ("2026-10-25 02:30", "Write 2026-10-25T00:30:00Z or 2026-10-25T01:30:00Z"),
    ("2026-03-29 02:30", "does not exist"),
    ("2026-03-01", "Add the time of day"),
    ("10", "Add a unit"),
    ("2026-03-01 14:30 CST", "must end in Z or an offset"),
    ("2026-02-30 14:30", "not in the calendar"),
    ("24:00", "not a time of day"),
    ("13:01", "in the future"),
    ("9999w", "before 1970"),
    ("999999999w", "not understood"),
    ("1,500s", "has a comma"),
    ("2026-03-01 14:30 +01:60", "not understood"),
    ("2026-03-01 14:30 +24:00", "not understood"),
    ("+10m", "not understood"),
    ("03/01/2026 14:30", "not understood"),
    ("01-03-2026 14:30", "not understood"),
    ("10mo", "not understood"),
    ("10m ago!", "not understood"),
    ("", "not understood"),
  ])
  func refused(text: String, reason: String) { #expect(meaning(text).contains(reason)) }

  @Test func anUnknownZoneRefusesOnlyLocalTimes() throws {
    for (zone, isKnown) in [
      ("", true), ("UTC", true), ("CET-1CEST", true), ("<+03>-3", true), ("Europe/Berlin", false),
      ("CEST", false), ("+02:00", false), ("Etc/GMT+2", false),
    ] {
      #expect((TimeText.unknownZone(["TZ": zone, "TZDIR": "/none"]) == nil) == isKnown, "\(zone)")
    }
    func parse(_ text: String) -> ArchiveTime? {
      try? TimeText.parse(text, now: 7_200_000, unknownZone: "Mars") { _ in 0 }
    }
    #expect(["1:00", "1:00Z", "1h"].map(parse) == [nil, 3_600_000, 3_600_000])
  }
}
