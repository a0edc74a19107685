import ApusBase
import Testing

@testable import ApusBackup

@Suite struct S3TargetTests {
  private let started = HTTPResponse.ok(
    "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>")
  private let part = HTTPResponse.ok("", ["etag": "\"t\""])
  private let large = Bytes(repeating: 1, count: S3Writer.partBytes + 1)

  /// botocore computed the expected signature.
  @Test func signsAsAmazonsSDKDoes() throws {
    var request = HTTPRequest(
      method: "PUT", url: "", headers: ["host": "s3.test:9000", "if-none-match": "*"],
      body: Bytes("body".utf8))
    let credentials = try Credentials(
      keyID: "AKID", secret: "secret", sessionToken: "token", source: "")
    SignatureV4(credentials: credentials, region: "eu-west-1").sign(
      &request, path: PercentCoding.encode("/bucket/a b/ü+", keepingSlashes: true),
      query: PercentCoding.encode(["uploadId": "x/y=", "partNumber": "1"]), at: 1_772_375_400)
    let signature = "38d318a739a4de9e1bd022c4ad825eacb73a156ac073662b6a98cb63062d5a1c"
    #expect(request.headers["authorization"]?.hasSuffix("Signature=" + signature) == true)
  }

  @Test func repeatsOnlyTransientFailures() throws {
    let flaky = ScriptedS3(nil, .failure(503, "SlowDown"), .failure(412, "PreconditionFailed"))
    try flaky.target().store([1], as: "a")
    #expect(flaky.requests.map { $0.headers["if-none-match"] } == ["*", "*", "*"])

    let away = ScriptedS3()
    #expect(targetError { try away.target().store([1], as: "a") }?.kind == .unreachable)
    #expect(away.requests.count == 3)

    let lasting: [(HTTPResponse, TargetError.Kind)] = [
      (.failure(403, "AccessDenied"), .refused), (.failure(404, "NoSuchBucket"), .refused),
      (.failure(404, "NoSuchKey"), .missing), (.failure(507, "XMinioStorageFull"), .full),
      (HTTPResponse(status: 404), .refused),
    ]
    for (response, kind) in lasting {
      let server = ScriptedS3(response)
      #expect(targetError { try server.target().open("a") }?.kind == kind)
      #expect(server.requests.count == 1)
    }
  }

  @Test func aCommandWaitsLongerOnlyForAServerThatHasResponded() throws {
    let later = [Duration](repeating: .zero, count: 5)
    try ScriptedS3(.failure(503, "SlowDown"), nil, nil, nil, .ok()).target(laterDelays: later)
      .delete("a")
    let away = ScriptedS3()
    #expect(
      targetError { try away.target(laterDelays: later).delete("a") } != nil
        && away.requests.count == 3)
  }

  @Test func uploadsCarryAChecksumAndBeginWithTheKMSKey() throws {
    let server = ScriptedS3(
      .ok(), started, part, part, .ok("<CompleteMultipartUploadResult/>"), .ok())
    let target = try server.target(kmsKeyID: "alias/a")
    for content in [Bytes("abc".utf8), large] { try target.store(content, as: "a") }
    _ = try target.open("a")
    func values(_ name: String) -> [String?] { server.requests.map { $0.headers[name] } }
    #expect(values("content-md5")[0] == "kAFQmDzST7DWlj99KOF/cg==")
    #expect(values("content-md5").map { $0 != nil } == [true, false, true, true, false, false])
    #expect(values("x-amz-server-side-encryption") == ["aws:kms", "aws:kms", nil, nil, nil, nil])
    #expect(
      values("x-amz-server-side-encryption-aws-kms-key-id") == [
        "alias/a", "alias/a", nil, nil, nil, nil,
      ])
  }

  @Test func writesToAServerWithoutConditionalWrites() throws {
    let server = ScriptedS3(.failure(501, "NotImplemented"), .ok(), .ok())
    let target = try server.target()
    for name in ["a", "b"] { try target.store([1], as: name) }
    #expect(server.requests.map { $0.headers["if-none-match"] } == ["*", nil, nil])
  }

  @Test func anErrorNamesTheRightRegionAndNoSecret() throws {
    var response = HTTPResponse.failure(301, "PermanentRedirect", "hunter2\nand my-token")
    response.headers["x-amz-bucket-region"] = "eu-north-1"
    let environment = ScriptedS3.keys.merging(["AWS_SESSION_TOKEN": "my-token"]) { $1 }
    let error = targetError { try ScriptedS3(response).target(environment: environment).open("a") }
    #expect(
      error?.description
        == #"GET s3://b/p/a at http://s3.test: HTTP status 301, "PermanentRedirect: (hidden)\nand "#
        + #"(hidden)". Set the S3 region to eu-north-1 instead of us-east-1"#)
  }

  @Test(arguments: [HTTPResponse.failure(200, "InternalError"), .ok("  \n"), .ok()])
  func aCompletionThatFailsAfterStatus200IsRepeated(_ failure: HTTPResponse) throws {
    let done = HTTPResponse.ok("  \n<?xml version=\"1.0\"?><CompleteMultipartUploadResult/>")
    let server = ScriptedS3(started, part, part, failure, done)
    try server.target().store(large, as: "a")
    #expect(
      server.lines == [
        "POST /b/p/a?uploads=", "PUT /b/p/a?partNumber=1&uploadId=u",
        "PUT /b/p/a?partNumber=2&uploadId=u", "POST /b/p/a?uploadId=u", "POST /b/p/a?uploadId=u",
      ])
    #expect(server.requests[1...2].map { $0.body?.count } == [S3Writer.partBytes, 1])
    #expect(server.requests.map(\.stallTimeout.components.seconds) == [30, 30, 30, 300, 300])
  }

  @Test func aLostCompletionCountsOnlyIfTheObjectExists() throws {
    let gone = HTTPResponse.failure(404, "NoSuchUpload")
    try ScriptedS3(started, part, part, nil, gone, .range("0-0/9", [1])).target()
      .store(large, as: "a")
    let aborted = ScriptedS3(started, part, part, nil, gone, .failure(404, "NoSuchKey"))
    #expect(targetError { try aborted.target().store(large, as: "a") }?.kind == .refused)
  }

  @Test func aFailedUploadIsAbortedAndCannotBeFinished() throws {
    let server = ScriptedS3(started, .failure(400, "EntityTooLarge"), .ok())
    do {
      let writer = try server.target().create("a")
      #expect(targetError { try writer.write(large) }?.kind == .refused)
      #expect(targetError { try writer.finish() }?.kind == .invalid)
    }
    #expect(server.lines.last == "DELETE /b/p/a?uploadId=u")
  }

  @Test func readsInRangesAndRefusesAWrongOne() throws {
    let server = ScriptedS3(.range("0-1/3", [1, 2]), nil, .range("2-2/3", [3]))
    #expect(try server.target().contents(of: "a") == [1, 2, 3])
    #expect(server.requests.last?.headers["range"]?.hasPrefix("bytes=2-") == true)
    #expect(try ScriptedS3(.failure(416, "InvalidRange")).target().contents(of: "a") == [])
    let repeating = ScriptedS3(.range("0-1/3", [1, 2]), .range("0-1/3", [1, 2]))
    #expect(targetError { try repeating.target().contents(of: "a") }?.kind == .refused)
  }

  @Test func listsAllPagesWithoutFolderMarkers() throws {
    func page(_ content: String) -> HTTPResponse {
      .ok("<ListBucketResult><EncodingType>url</EncodingType>\(content)</ListBucketResult>")
    }
    let first = page(
      "<IsTruncated>true</IsTruncated><NextContinuationToken>a&amp;b</NextContinuationToken>"
        + "<Contents><Key>p/</Key></Contents><Contents><Key>p/a+%2B</Key><Size>7</Size>"
        + "<LastModified>2026-03-01T14:30:00.250Z</LastModified></Contents>")
    let server = ScriptedS3(first, page("<CommonPrefixes><Prefix>p/d/</Prefix></CommonPrefixes>"))
    #expect(
      try server.target().list(prefix: "", recursive: false)
        == TargetListing(
          objects: [StoredObject(name: "a +", byteCount: 7, time: 1_772_375_400_250)],
          folders: ["d/"]))
    #expect(server.lines[1].hasPrefix("GET /b?continuation-token=a%26b&delimiter=%2F&"))
    #expect(
      targetError { try ScriptedS3(first, first).target().list(prefix: "") }?.kind == .refused)
  }

  @Test(arguments: ["", "<html>Welcome</html>", "<ListBucketResult><Contents>"])
  func anotherResponseIsNotAnEmptyListing(body: String) {
    #expect(targetError { try ScriptedS3(.ok(body)).target().list(prefix: "") }?.kind == .refused)
  }
}
