import ApusBase
import ApusHTTP
import Foundation
import Testing

@testable import ApusClientAPI
@testable import ApusWebAPI

@Suite struct UIPagesTests {
  static let json = HTTPField("Content-Type", "application/json")

  /// What the program has is what stands in `Sources/Server/WebAPI/UI`.
  @Test func filesAreThoseOfTheFolder() throws {
    let folder = URL(filePath: #filePath).deletingLastPathComponent()
      .appending(path: "../../../../Sources/Server/WebAPI/UI").standardizedFileURL
    let names = try FileManager.default.contentsOfDirectory(atPath: folder.path)
    #expect(Set(names) == Set(UIFile.all.keys))
    for name in names {
      let text = try String(contentsOf: folder.appending(path: name), encoding: .utf8)
      #expect(UIFile.all[name]?.text == text, "\(name)")
    }
  }

  @Test func pageMayLoadNothingFromElsewhere() throws {
    let server = try TestServer()
    #expect(server.request("/ui").header("Location") == "/ui/")
    let page = server.request("/ui/", headers: [HTTPField("Origin", "http://other.example")])
    #expect(page.status == 200)
    #expect(page.header("Content-Type") == "text/html; charset=utf-8")
    let policy = try #require(page.header("Content-Security-Policy"))
    #expect(policy.contains("default-src 'none'") && policy.contains("frame-ancestors 'none'"))
    #expect(!policy.contains("unsafe") && !policy.contains("http"))
    #expect(page.header("Access-Control-Allow-Origin") == nil)
  }

  @Test func unchangedFilesAreNotSentAgain() throws {
    let server = try TestServer()
    let tag = try #require(server.request("/ui/app.js").header("ETag"))
    let again = server.request("/ui/app.js", headers: [HTTPField("If-None-Match", tag)])
    #expect(again.status == 304)
    #expect(again.body.isEmpty)
  }

  @Test func flagTurnsItOff() throws {
    let server = try TestServer { $0.http.servesUI = false }
    #expect(server.request("/ui/").status == 404)
    #expect(
      server.request("POST", "/ui/v3/auth/status", headers: [Self.json], body: "{}").status == 404)
  }

  @Test(arguments: [
    ([json], 200), ([json, HTTPField("Sec-Fetch-Site", "same-origin")], 200),
    ([json, HTTPField("Sec-Fetch-Site", "cross-site")], 403),
    ([json, HTTPField("Sec-Fetch-Site", "same-site")], 403),
    // What forms and scripts of other pages can send without asking first.
    ([HTTPField("Content-Type", "text/plain")], 403), ([], 403),
  ])
  func onlyThePageItselfCalls(headers: [HTTPField], status: Int) throws {
    let server = try TestServer()
    let answer = server.request("POST", "/ui/v3/maintenance/status", headers: headers, body: "{}")
    #expect(answer.status == status)
  }

  /// The preflight request of a browser gets no permission.
  @Test func otherOriginsAreNotLetIn() throws {
    let answer = try TestServer().request(
      "OPTIONS", "/ui/v3/kv/put", headers: [HTTPField("Origin", "http://other.example")])
    #expect(answer.status != 200)
    #expect(!answer.headers.contains { $0.name.hasPrefix("Access-Control") })
  }
}
