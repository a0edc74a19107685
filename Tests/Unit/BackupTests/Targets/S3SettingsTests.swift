import ApusBase
import Testing

@testable import ApusBackup

/// None of these tests opens a socket.
@Suite final class S3SettingsTests {
  private let scratch = ScratchFolder()

  private func url(
    _ text: Substring, endpoint: String = "", _ addressing: S3Addressing = .auto,
    _ environment: [String: String] = [:]
  ) throws -> String {
    var options = TargetOptions(environment: environment)
    (options.s3Endpoint, options.s3Addressing) = (endpoint, addressing)
    let location = try S3Location(text, options: options)
    return location.address.origin + location.path(of: "f")
  }

  private func source(_ environment: [String: String], _ server: ScriptedS3 = ScriptedS3()) throws
    -> CredentialSource
  {
    CredentialSource(
      environment: environment.merging(["AWS_EC2_METADATA_DISABLED": "true"]) { $1 },
      tokenService: try ServiceAddress("http://sts.test", service: "STS"),
      transport: server)
  }

  private func session(_ keyID: String) -> HTTPResponse {
    .ok(
      "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>\(keyID)</AccessKeyId>"
        + "<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken></Credentials>"
        + "</AssumeRoleWithWebIdentityResult></R>")
  }

  @Test func addresses() throws {
    #expect(try url("b") == "https://b.s3.us-east-1.amazonaws.com/f")
    #expect(
      try url("b.c//x y/", .auto, ["AWS_REGION": "cn-north-1"])
        == "https://s3.cn-north-1.amazonaws.com.cn/b.c/x%20y/f")
    #expect(try url("b/p", endpoint: "S3.test:443/") == "https://s3.test/b/p/f")
    #expect(try url("b/p", endpoint: "HTTP://s3.test:81", .virtual) == "http://b.s3.test:81/p/f")
    let variables = [
      "AWS_ENDPOINT_URL": "http://all.test", "AWS_ENDPOINT_URL_S3": "http://s3.test",
    ]
    #expect(try url("b", .auto, variables) == "http://s3.test/b/f")
    #expect(try url("b", endpoint: "flag.test", .auto, variables) == "https://flag.test/b/f")
  }

  @Test(arguments: [
    "s3://id:hunter2@b/p", "s3://id:x/hunter2@b", "s3://b/p?secret=hunter2", "s3:///hunter2",
    "s3://b/../hunter2", "https://id:hunter2@s3.test/b", "file://hunter2/dir", "/hunter2",
  ])
  func aBadURLIsRefusedWithoutBeingQuoted(text: String) {
    let error = targetError { try openBackupTarget(text, options: TargetOptions(environment: [:])) }
    #expect(error?.kind == .invalid)
    #expect(error?.description.contains("hunter2") == false)
  }

  @Test func anEndpointWithAPasswordIsRefusedWithoutBeingQuoted() {
    let error = targetError { try url("b", endpoint: "https://id:hunter2@s3.test") }
    #expect(error?.description.contains("hunter2") == false)
  }

  @Test func readsAProfileFromBothFiles() throws {
    let config = """
      [default]
      region = wrong
      [ profile  prod ] ; comment
      # region = commented
      REGION=eu-west-1 # Ireland
      s3 =
        region = nested
      aws_access_key_id = overridden
      """
    let keys = "[prod]\r\n  aws_access_key_id = ID\r\n  aws_secret_access_key = \"a#b=c\"\r\n"
    let environment = [
      "AWS_PROFILE": "prod", "AWS_CONFIG_FILE": try scratch.file("config", config.utf8),
      "AWS_SHARED_CREDENTIALS_FILE": try scratch.file(
        "keys", [0xff, 0xfe] + keys.utf8.flatMap { [$0, 0] }),
    ]
    #expect(try url("b", .auto, environment) == "https://b.s3.eu-west-1.amazonaws.com/f")
    let found = try source(environment).current()
    #expect([found.keyID, found.secret] == ["ID", "a#b=c"])
    let variables = ["AWS_ACCESS_KEY_ID": "VARIABLE\n", "AWS_SECRET_ACCESS_KEY": "s"]
    #expect(try source(environment.merging(variables) { $1 }).current().keyID == "VARIABLE")
  }

  @Test func anEndpointThatWouldBeIgnoredIsRefused() throws {
    func section(_ service: String) -> String {
      "services = own\n[services own]\n\(service) =\n  endpoint_url = http://own.test\n"
    }
    let (nested, identity) = (
      "s3 =\n  endpoint_url = http://own.test\n", "web_identity_token_file = t\n"
    )
    var count = 0
    func address(_ profile: String, _ variables: [String: String] = [:]) throws -> String {
      count += 1
      let file = try scratch.file("config\(count)", ("[default]\n" + profile).utf8)
      return try url("b", .auto, variables.merging(["AWS_CONFIG_FILE": file]) { $1 })
    }
    for (profile, variable) in [
      (section("s3"), "AWS_ENDPOINT_URL_S3"), (nested, "AWS_ENDPOINT_URL_S3"),
      ("endpoint_url = http://all.test\n" + section("s3"), "AWS_ENDPOINT_URL_S3"),
      ("services = missing\n", "AWS_ENDPOINT_URL_S3"),
      (identity + section("sts"), "AWS_ENDPOINT_URL_STS"),
    ] {
      #expect(targetError { try address(profile) }?.description.contains(variable) == true)
      _ = try address(profile, [variable: "http://own.test"])
    }
    for profile in [section("dynamodb"), section("sts"), "[profile other]\n" + section("s3")] {
      #expect(try address(profile) == "https://b.s3.us-east-1.amazonaws.com/f")
    }
    #expect(try address("endpoint_url = http://all.test\n" + nested) == "http://all.test/b/f")
  }

  @Test func namesWhatIsWrongWithCredentials() throws {
    let process = try scratch.file("config", "[default]\ncredential_process = x".utf8)
    let cases = [
      ([:], "no S3 credentials"), (["AWS_ACCESS_KEY_ID": "ID"], "no secret access key"),
      (["AWS_ACCESS_KEY_ID": "a\r\nb: c", "AWS_SECRET_ACCESS_KEY": "s"], "contain a blank"),
      (["AWS_CONFIG_FILE": process], "uses credential_process"),
    ]
    for (environment, reason) in cases {
      #expect(
        targetError { try source(environment).current() }?.description.contains(reason) == true)
    }
  }

  /// This only reads settings: it has no transport with which to send anything.
  @Test func aRoleEndpointIsSelectedOnlyWhereItIsSafe() throws {
    func endpoint(_ environment: [String: String]) throws -> RoleEndpoint? {
      try RoleEndpoint(try AWSSettings(environment: environment), isAmazon: false)
    }
    let local = "http://127.0.0.1:1"
    #expect(try endpoint([:]) == nil)
    #expect(
      try endpoint(["AWS_EC2_METADATA_SERVICE_ENDPOINT": local + "/"]) == .instance(origin: local))
    #expect(
      try endpoint([
        "AWS_EC2_METADATA_SERVICE_ENDPOINT": local, "AWS_EC2_METADATA_DISABLED": "TRUE",
      ]) == nil)
    for url in [local + "/a?b=c", "http://[::1]/a", "https://agent.test/a"] {
      #expect(try endpoint(["AWS_CONTAINER_CREDENTIALS_FULL_URI": url]) == .container(url: url))
    }
    for url in ["http://agent.test/a", "http://127.0.0.1.test/a", "agent.test"] {
      #expect(throws: TargetError.self) {
        try endpoint(["AWS_CONTAINER_CREDENTIALS_FULL_URI": url])
      }
    }
  }

  @Test func aRefusedRequestIsRepeatedWithRotatedKeys() throws {
    func keys(_ id: String) throws -> String {
      try scratch.file("keys", "[default]\naws_access_key_id=\(id)\naws_secret_access_key=s".utf8)
    }
    let server = ScriptedS3(.ok(), .failure(403, "InvalidAccessKeyId"), .ok())
    let target = try server.target(environment: ["AWS_SHARED_CREDENTIALS_FILE": try keys("OLD")])
    try target.delete("a")
    _ = try keys("NEW")
    try target.delete("a")
    #expect(server.requests.last?.headers["authorization"]?.contains("Credential=NEW/") == true)
  }

  @Test func aWebIdentityIsRenewedAndOutlastsAnOutage() throws {
    let server = ScriptedS3(
      session("ONE"), nil, session("TWO"), .failure(400, "InvalidIdentityToken", "bad: second"))
    let file = try scratch.file("token", "first\n".utf8)
    let source = try source(["AWS_WEB_IDENTITY_TOKEN_FILE": file, "AWS_ROLE_ARN": "a:b"], server)
    func keyID(atMinute minute: Int) throws -> String {
      try source.current(at: .zero + .seconds(60 * minute)).keyID
    }
    #expect(try [0, 9, 11].map(keyID) == ["ONE", "ONE", "ONE"])
    _ = try scratch.file("token", "second".utf8)
    #expect(try keyID(atMinute: 13) == "TWO")
    #expect(
      String(decoding: server.requests[2].body ?? [], as: UTF8.self)
        == "Action=AssumeRoleWithWebIdentity&RoleArn=a%3Ab&RoleSessionName=apus&Version=2011-06-15"
        + "&WebIdentityToken=second")
    #expect(targetError { try keyID(atMinute: 30) }?.description.contains("bad: (hidden)") == true)
  }
}
