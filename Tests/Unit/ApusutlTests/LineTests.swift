import ApusBase
import ApusCommandKit
import ApusStorage
import RaftActor
import StoreActor
import Testing

@testable import apusutl

@Suite struct LineTests {
  @Test func entries() {
    #expect(EntryLine(entry: Entry(term: 3, index: 7)).text == "7\t3\tbegins term 3")
    #expect(
      EntryLine(entry: Entry(term: 3, index: 7)).json
        == "{\"index\":7,\"term\":3,\"type\":\"empty\"}")
    // Put(key: "k", value: "v"): fields 1 and 2.
    let put = InternalRequestEnvelope.wrap(
      .put, payload: [0x0a, 1, 0x6b, 0x12, 1, 0x76], requestID: 9)
    let line = EntryLine(entry: Entry(term: 3, index: 8, data: put))
    #expect(line.text == "8\t3\theader:<ID:9 > put:<key:\"k\" value_size:1 >")
    #expect(
      line.json == "{\"index\":8,\"term\":3,\"type\":\"put\",\"request\":"
        + "{\"put\":{\"key\":\"aw==\",\"value\":\"dg==\"},\"header\":{\"ID\":\"9\"}}}")
  }

  @Test func passwordsStayWhereTheyAre() {
    // Authenticate(name: "u", password: "secret").
    let data = InternalRequestEnvelope.wrap(
      .authenticate, payload: [0x0a, 1, 0x75, 0x12, 6] + Bytes("secret".utf8), requestID: 9)
    let line = EntryLine(entry: Entry(term: 3, index: 8, data: data))
    #expect(line.json == "{\"index\":8,\"term\":3,\"type\":\"authenticate\"}")
    #expect(!line.text.contains("secret"))
  }

  @Test func records() {
    func line(_ table: BackendBucket, _ key: Bytes, _ value: Bytes) -> (String, String) {
      key.withUnsafeBytes { key in
        value.withUnsafeBytes { value in
          let line = RecordLine(table: table, key: key, value: value)
          return (line.text, line.json)
        }
      }
    }
    let put = StoredKeyValue.encode(
      key: Bytes("k".utf8), createRevision: 2, modRevision: 5, version: 3, value: [0xff], lease: 10)
    #expect(
      line(.key, RevisionKey.bytes(Revision(main: 5)), put)
        == (
          "key\t5/0\tput \"k\" \"\\xff\" lease 000000000000000a",
          "{\"table\":\"key\",\"revision\":5,\"sub\":0,\"key\":\"aw==\",\"create_revision\":2,"
            + "\"version\":3,\"value\":\"/w==\",\"lease\":10}"
        ))
    let gone = StoredKeyValue.encodeTombstone(key: Bytes("k".utf8))
    #expect(
      line(.key, RevisionKey.bytes(Revision(main: 6, sub: 1), isTombstone: true), gone)
        == (
          "key\t6/1\tdelete \"k\"",
          "{\"table\":\"key\",\"revision\":6,\"sub\":1,\"deleted\":true,\"key\":\"aw==\"}"
        ))
    #expect(
      line(.members, Bytes("a".utf8), Bytes("{}".utf8))
        == ("members\t\"a\"\t\"{}\"", "{\"table\":\"members\",\"key\":\"YQ==\",\"value\":\"e30=\"}")
    )
  }
}
