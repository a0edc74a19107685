import Testing

@testable import ApusCommandKit
@testable import apusctl

private func complete(_ words: String...) -> Completion {
  Completion(root: Commands.root(name: "apusctl"), globalFlags: GlobalFlags.all, words: words)
}

private func names(_ completion: Completion) -> [String] { completion.candidates.map(\.word) }

@Suite struct CompletionTests {
  @Test func commands() {
    #expect(names(complete("me")) == ["member"])
    #expect(names(complete("--hex", "-w", "json", "lease", "")).contains("keep-alive"))
    #expect(names(complete("c")) == ["check", "compaction", "completion"])
    #expect(names(complete("get", "")) == [] && !complete("get", "").takesFiles)
    #expect(complete("snapshot", "save", "").takesFiles)
    #expect(names(complete("bogus", "")) == [])
    #expect(!names(complete("")).contains("__complete"))
  }

  @Test func flags() {
    #expect(names(complete("get", "--print-v")) == ["--print-value-only"])
    #expect(names(complete("get", "--w")) == ["--write-out"])
    #expect(names(complete("get", "--order", "")) == ["ASCEND", "DESCEND"])
    #expect(names(complete("-w", "js")) == ["json"])
    #expect(names(complete("get", "--order=D")) == ["--order=DESCEND"])
    #expect(complete("--cacert", "/etc/").takesFiles)
    #expect(names(complete("get", "--prefix", "")) == [])
  }
}
