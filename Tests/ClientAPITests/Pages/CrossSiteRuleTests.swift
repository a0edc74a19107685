import ApusHTTP
import Testing

@testable import ApusClientAPI

@Suite struct CrossSiteRuleTests {
  private static let origin = "http://other.example:80"

  private func refuses(
    _ settings: HTTPSettings, _ method: APIMethod = .put, site: String? = "cross-site",
    host: String = "m1.example:2379"
  ) -> Bool {
    let site = site.map { [HTTPField("Sec-Fetch-Site", $0)] } ?? []
    let others = [HTTPField("Origin", Self.origin), HTTPField("Host", host)]
    return CrossSiteRule(settings: settings).refuses(method, HTTP1Headers(site + others))
  }

  @Test func pagesOfOtherSitesReadAndDoNotChange() {
    #expect(refuses(HTTPSettings()))
    #expect(refuses(HTTPSettings(), .defragment))
    #expect(!refuses(HTTPSettings(), .range))
  }

  /// What is no browser has no such header, whatever it says of its origin.
  @Test func otherClientsAreLeftAlone() {
    #expect(!refuses(HTTPSettings(), site: nil))
    #expect(!refuses(HTTPSettings(), site: "same-site"))
    #expect(!refuses(HTTPSettings(servesUI: false)))
  }

  @Test func corsNamesThoseWhoMay() {
    #expect(!refuses(HTTPSettings(isCORSGiven: true)))
    #expect(!refuses(HTTPSettings(origins: [Self.origin], isCORSGiven: true)))
    #expect(refuses(HTTPSettings(origins: ["http://a.example:80"], isCORSGiven: true)))
  }

  @Test func withoutASiteTheOriginCountsWhereCORSNamesOthers() {
    let settings = HTTPSettings(origins: ["http://a.example:80"], isCORSGiven: true)
    #expect(refuses(settings, site: nil))
    #expect(!refuses(settings, site: nil, host: "other.example:2379"))
    #expect(!refuses(HTTPSettings(origins: [Self.origin], isCORSGiven: true), site: nil))
  }

  @Test func refusalSaysWhatToDo() throws {
    let headers = [HTTPField("Sec-Fetch-Site", "cross-site")]
    let answer = try TestServer().request("POST", "/v3/kv/put", headers: headers, body: "{}")
    #expect(answer.status == 403)
    #expect(answer.text.contains("--cors"))
  }
}
