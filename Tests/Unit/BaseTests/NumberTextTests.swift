import ApusBase
import Testing

@Test(arguments: [
  (0.00081, "0.8 ms"), (0.001, "1 ms"), (0.0064, "6.4 ms"), (0.064, "64 ms"), (1.6384, "1.6 s"),
  (45, "45 s"), (720, "12 min"), (10_800, "3 h"), (3_456_000, "40 days"), (-3, "-3 s"),
])
func timesHaveTwoOrThreeDigits(_ seconds: Double, _ text: String) {
  #expect(NumberText.time(seconds: seconds) == text)
}

@Test(arguments: [(0, "0"), (999, "999"), (1000, "1,000"), (-1_234_567, "-1,234,567")])
func digitsStandInGroups(_ number: Int, _ text: String) {
  #expect(NumberText.grouped(number) == text)
}

@Test(arguments: [
  (0, "Thu, 01 Jan 1970 00:00:00 GMT"), (784_111_777, "Sun, 06 Nov 1994 08:49:37 GMT"),
  (951_782_400, "Tue, 29 Feb 2000 00:00:00 GMT"), (1_767_225_599, "Wed, 31 Dec 2025 23:59:59 GMT"),
  (4_107_542_400, "Mon, 01 Mar 2100 00:00:00 GMT"),
])
func timesOfHeadersGoBothWays(_ seconds: Int64, _ text: String) {
  #expect(HTTPDate.text(seconds: seconds) == text)
  #expect(HTTPDate.seconds(text) == seconds)
}

@Test(arguments: [
  "", "Sun, 06 Nov 1994 08:49:37", "Sun, 06 Nvo 1994 08:49:37 GMT", "Sun, 06 Nov 1994 24:49:37 GMT",
])
func otherTextIsNoTime(_ text: String) { #expect(HTTPDate.seconds(text) == nil) }
