import ApusBase
import Testing

@testable import ApusBackup

/// Responses in which the services differ, and versioned buckets.
@Suite struct S3ServiceTests {
  private let completion = S3Request(method: "POST", name: "a", query: ["uploadId": "u"], body: [])

  @Test func aCompletionIsNotRepeatedAfterAConflict() throws {
    let server = ScriptedS3(.failure(409, "ConditionalRequestConflict"), .ok())
    let client = try server.target().client
    #expect(targetError { try client.create(completion) as Any }?.kind == .unreachable)
    #expect(server.requests.count == 1)
  }

  @Test(arguments: ["NotImplemented", "InvalidArgument"])
  func aCompletionIsRepeatedWithoutAConditionThatIsRefused(code: String) throws {
    let server = ScriptedS3(.failure(400, code), .ok("<CompleteMultipartUploadResult/>"), .ok())
    let target = try server.target()
    #expect(try target.client.create(completion)?.status == 200)
    try target.store([1], as: "b")
    #expect(server.requests.map { $0.headers["if-none-match"] } == ["*", nil, "*"])
  }

  @Test func status401RenewsTheCredentials() {
    #expect(ServiceFailure(.failure(401, "Unauthorized")).mayConcernCredentials)
  }

  @Test(arguments: [403, 409]) func aLockedObjectExistsAndCannotBeDeleted(status: Int) throws {
    let refusal = HTTPResponse.failure(status, "ObjectLockedByBucketPolicy")
    let target = try ScriptedS3(refusal, refusal).target()
    try target.store([1], as: "a")
    #expect(targetError { try target.delete("a") }?.kind == .locked)
  }

  @Test func aVersionedBucketIsReadAsOfATime() throws {
    func entry(_ kind: String, _ key: String, second: Int) -> String {
      "<\(kind)><Key>p/\(key)</Key><VersionId>v\(second)</VersionId>"
        + "<LastModified>2026-01-01T00:00:0\(second).000Z</LastModified></\(kind)>"
    }
    func page(_ parts: String...) -> HTTPResponse {
      .ok(
        "<ListVersionsResult><EncodingType>url</EncodingType>\(parts.joined())</ListVersionsResult>"
      )
    }
    let server = ScriptedS3(
      page(
        entry("DeleteMarker", "a+b", second: 8), entry("Version", "a+b", second: 7),
        "<IsTruncated>true</IsTruncated><NextKeyMarker>p/a+b</NextKeyMarker>",
        "<NextVersionIdMarker>v7</NextVersionIdMarker>"),
      page(
        entry("Version", "a+b", second: 2), entry("Version", "a+b", second: 1),
        entry("DeleteMarker", "expired", second: 3), entry("Version", "expired", second: 1),
        entry("Version", "later", second: 6)), .ok("x"))
    let time = try #require(TimeText.timestamp("2026-01-01T00:00:05Z"))
    let target = PastS3Target(try server.target(), asOf: time)
    #expect(try target.paths() == ["a b"] && target.contents(of: "a b") == Bytes("x".utf8))
    #expect(server.lines[1].contains("key-marker=p%2Fa%20b&prefix=p%2F&version-id-marker=v7"))
    #expect(server.lines[2] == "GET /b/p/a%20b?versionId=v2")
    #expect(targetError { try target.delete("a b") }?.kind == .refused)
  }
}
