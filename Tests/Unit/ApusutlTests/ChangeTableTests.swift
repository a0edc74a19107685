import ApusBase
import Testing

@testable import ApusBackup
@testable import apusutl

@Suite struct ChangeTableTests {
  private func change(_ user: String, _ key: some Sequence<UInt8>) -> KeyChange {
    KeyChange(time: 1999, revision: 7, user: Bytes(user.utf8), operation: .put, key: Bytes(key))
  }

  @Test func namesAndKeysCannotForgeCellsOrLines() {
    var table = ChangeTable()
    #expect(
      table.lines(of: [change("", "/a".utf8), change("-", "a\n\u{1B}[2J".utf8)]) == [
        #"TIME                  REVISION  USER  OPERATION  KEY"#,
        #"1970-01-01T00:00:01Z  7         -     put        /a"#,
        #"1970-01-01T00:00:01Z  7         "-"   put        "a\n\x1b[2J""#,
      ])
    #expect(
      table.lines(of: [change("a put", [0xFF])]) == [
        #"1970-01-01T00:00:01Z  7         "a put"  put        "\xff""#
      ])
  }

  @Test func jsonKeepsEveryByteOfAKey() {
    let head = #"{"time":"1970-01-01T00:00:01Z","revision":7,"user":"ann","operation":"put","#
    #expect(change("ann", "é\"".utf8).json == head + #""key":"é\""}"#)
    #expect(change("ann", [0xFF]).json == head + #""keyBase64":"/w=="}"#)
  }
}
