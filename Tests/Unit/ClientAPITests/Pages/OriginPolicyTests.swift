import ApusHTTP
import ApusHTTP1
import Testing

@testable import ApusClientAPI

@Suite struct OriginPolicyTests {
  private let secure = OriginPolicy(origins: nil, isSecure: true)
  private let open = OriginPolicy(origins: nil, ownHosts: ["m1.example"], isSecure: false)
  private let browser = ["User-Agent": "Mozilla/5.0", "Accept-Language": "en"]

  private func cors(_ origins: String..., isSecure: Bool = false) -> OriginPolicy {
    OriginPolicy(origins: origins, ownHosts: ["m1.example"], isSecure: isSecure)
  }

  private func request(
    _ origin: String?, site: String? = nil, host: String = "m1.example:2379",
    with more: [String: String] = [:]
  ) -> HTTP1Headers {
    let fields =
      [("Origin", origin), ("Sec-Fetch-Site", site), ("Host", host)] + more.map { ($0, $1) }
    return HTTP1Headers(fields.compactMap { name, value in value.map { HTTPField(name, $0) } })
  }

  @Test(arguments: [
    "https://other.example", "https://m1.example", "https://m1.example:2380", "null", "",
    "https://a.m1.example:2379", "https://other.example/m1.example:2379", "file://",
  ])
  func otherOriginsAreRefused(origin: String) {
    for policy in [secure, open, cors("https://app.example:443")] {
      #expect(policy.refuses(request(origin)))
      #expect(policy.allowedOrigin(request(origin)) == nil)
    }
    for policy in [cors(), cors(isSecure: true)] {
      #expect(!policy.refuses(request(origin)))
      #expect(policy.allowedOrigin(request(origin)) == "*")
    }
  }

  @Test func theOwnOriginAndClientsWithoutOneAreServed() {
    for policy in [secure, open, cors("https://app.example:443")] {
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

  @Test func anOpenPortServesWebSocketLibrariesWhateverTheirOrigin() {
    let handshake = ["Sec-WebSocket-Key": "k"]
    for origin in ["http://localhost/", "http://service:2379"] {
      #expect(!open.refuses(request(origin, host: "service:2379", with: handshake)))
      for (name, value) in browser {
        let marked = handshake.merging([name: value]) { $1 }
        #expect(open.refuses(request(origin, host: "service:2379", with: marked)))
      }
    }
    #expect(secure.refuses(request("http://localhost/", with: handshake)))
  }

  @Test(arguments: ["evil.example", "127.0.0.1.evil.example", "m1.example.evil", "notlocalhost"])
  func aBrowserMayNotUseAForeignHostName(name: String) {
    let host = name + ":2379"
    for headers in [request("http://" + host, host: host), request(nil, host: host, with: browser)]
    {
      #expect(open.isForForeignHost(headers) && open.refuses(headers))
      #expect(cors("http://app.example:80").isForForeignHost(headers))
      #expect(!cors("http://" + host).refuses(headers) && !cors().refuses(headers))
    }
    #expect(!open.refuses(request(nil, host: host)))
    #expect(!open.refuses(request(nil, host: host, with: ["User-Agent": "Mozilla/5.0 PowerShell"])))
    #expect(!open.refuses(request("https://" + host, host: host)), "behind a proxy with TLS")
    #expect(!open.refuses(request(nil, site: "none", host: host, with: browser)))
  }

  @Test(arguments: ["10.0.0.1:2379", "[::1]:2379", "localhost:9", "ui.localhost", "M1.example:9"])
  func aBrowserMayUseAddressesAndOwnNames(host: String) {
    #expect(!open.refuses(request("http://" + host, host: host, with: browser)))
  }

  @Test func refusalSaysWhatToDo() throws {
    let headers = [HTTPField("Sec-Fetch-Site", "cross-site")]
    let answer = try TestServer().request("POST", "/v3/kv/put", headers: headers, body: "{}")
    #expect(answer.status == 403)
    #expect(answer.text.contains("--cors"))
    let rebound = (browser.merging(["Host": "evil.example"]) { $1 }).map { HTTPField($0, $1) }
    let page = try TestServer().request("/ui/", headers: rebound)
    #expect(page.status == 421 && page.text.contains("--cors"))
  }
}
