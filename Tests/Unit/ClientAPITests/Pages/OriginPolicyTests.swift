import ApusHTTP
import ApusHTTP1
import Testing

@testable import ApusClientAPI

@Suite struct OriginPolicyTests {
  private let secure = OriginPolicy(settings: HTTPSettings(), isSecure: true)
  private let open = OriginPolicy(settings: HTTPSettings(), isSecure: false)

  private func cors(_ origins: String..., isSecure: Bool = false) -> OriginPolicy {
    OriginPolicy(settings: HTTPSettings(origins: origins, isCORSGiven: true), isSecure: isSecure)
  }

  private func request(
    _ origin: String?, site: String? = nil, host: String = "m1.example:2379"
  ) -> HTTP1Headers {
    let fields = [("Origin", origin), ("Sec-Fetch-Site", site), ("Host", host)]
    return HTTP1Headers(fields.compactMap { name, value in value.map { HTTPField(name, $0) } })
  }

  @Test(arguments: [
    "https://other.example", "https://m1.example", "https://m1.example:2380", "null", "",
    "https://a.m1.example:2379", "https://other.example/m1.example:2379", "file://",
  ])
  func otherOriginsAreRefused(origin: String) {
    let withoutUI = OriginPolicy(settings: HTTPSettings(servesUI: false), isSecure: true)
    for policy in [secure, withoutUI, cors("https://app.example:443")] {
      #expect(policy.refuses(request(origin)))
      #expect(policy.allowedOrigin(request(origin)) == nil)
    }
    for policy in [open, cors(), cors(isSecure: true)] {
      #expect(!policy.refuses(request(origin)))
      #expect(policy.allowedOrigin(request(origin)) == "*")
    }
  }

  @Test func theOwnOriginAndClientsWithoutOneAreServed() {
    for policy in [secure, cors("https://app.example:443")] {
      #expect(!policy.refuses(request(nil)))
      #expect(!policy.refuses(request("https://M1.example:2379/")))
      #expect(!policy.refuses(request("https://[::1]:9", host: "[::1]:9")))
      #expect(!policy.refuses(request("https://m1.example", host: "m1.example:443")))
      #expect(!policy.refuses(request("https://proxy.example", site: "same-origin")))
    }
  }

  @Test func aSecurePortDoesNotTrustAPlainPageOfItsHost() {
    #expect(secure.refuses(request("http://m1.example:2379")))
    #expect(!cors("https://app.example:443").refuses(request("http://m1.example:2379")))
  }

  @Test func corsMatchesAnOriginWithoutItsDefaultPort() {
    let policy = cors("https://app.example:443", isSecure: true)
    let named = request("https://app.example", site: "cross-site")
    #expect(!policy.refuses(named))
    #expect(policy.allowedOrigin(named) == "https://app.example")
    #expect(policy.refuses(request("http://app.example")))
    #expect(policy.allowedOrigin(request(nil)) == nil)
  }

  @Test(arguments: ["cross-site", "same-site"])
  func anOpenPortRefusesWritesThatTheBrowserMarks(site: String) {
    let marked = request("http://other.example", site: site)
    #expect(open.refusesWrite(.put, marked))
    #expect(!open.refusesWrite(.range, marked))
    #expect(!open.refusesWrite(.put, request("http://other.example")))
    #expect(!cors().refusesWrite(.put, marked))
    let withoutUI = OriginPolicy(settings: HTTPSettings(servesUI: false), isSecure: false)
    #expect(!withoutUI.refusesWrite(.put, marked))
  }

  @Test func refusalSaysWhatToDo() throws {
    let headers = [HTTPField("Sec-Fetch-Site", "cross-site")]
    let answer = try TestServer().request("POST", "/v3/kv/put", headers: headers, body: "{}")
    #expect(answer.status == 403)
    #expect(answer.text.contains("--cors"))
  }
}
