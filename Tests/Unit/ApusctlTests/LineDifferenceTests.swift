import Testing

@testable import apusctl

@Test func aDifferenceShowsTwoLinesAroundEachChange() {
  let old = (1...12).map(String.init)
  let new = old.map { $0 == "5" ? "five" : $0 } + ["13"]
  #expect(
    LineDifference.lines(from: old, to: new) == [
      "…", "  3", "  4", "- 5", "+ five", "  6", "  7", "…", "  11", "  12", "+ 13",
    ])
  #expect(LineDifference.lines(from: old, to: old).isEmpty)
  #expect(LineDifference.lines(from: ["\u{e9}"], to: ["e\u{301}"]).count == 2)
}
