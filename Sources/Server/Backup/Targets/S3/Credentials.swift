import ApusBase
import Synchronization

struct Credentials: Equatable {
  let keyID: String
  let secret: String
  let sessionToken: String?

  /// - Parameter source: names the origin of the values in an error.
  init(keyID: String?, secret: String?, sessionToken: String?, source: String) throws(TargetError) {
    guard let keyID, let secret else {
      let absent = keyID == nil ? "access key ID" : "secret access key"
      throw TargetError(.refused, "the S3 credentials in \(source) have no \(absent)")
    }
    // These two are sent as headers.
    guard (keyID + (sessionToken ?? "")).utf8.allSatisfy({ (0x21...0x7e).contains($0) }) else {
      throw TargetError(
        .refused, "the S3 credentials in \(source) contain a blank or a character outside ASCII")
    }
    (self.keyID, self.secret, self.sessionToken) = (keyID, secret, sessionToken)
  }

  var secrets: [String] { [secret] + (sessionToken.map { [$0] } ?? []) }
}

/// Finds credentials in the order of AWS's SDKs: variables, web identity, shared files, and the role of
/// the container or the instance.
final class CredentialSource: Sendable {
  /// Files are read again after this time, so that keys can be rotated without a restart.
  private static let fileLifetime = Duration.seconds(60)
  /// A session lasts an hour unless the request says otherwise, and at least 15 minutes.
  private static let sessionLifetime = Duration.seconds(600)
  /// EC2 offers new credentials at least five minutes before the old ones expire (Amazon EC2 User
  /// Guide, "IAM roles for Amazon EC2").
  private static let roleLifetime = Duration.seconds(120)

  private let environment: [String: String]
  private let tokenService: ServiceAddress
  private let isAmazon: Bool
  private let transport: any HTTPTransport
  private let cached = Mutex<(credentials: Credentials, renewal: Instant)?>(nil)

  init(
    environment: [String: String], tokenService: ServiceAddress, isAmazon: Bool = false,
    transport: any HTTPTransport
  ) {
    self.isAmazon = isAmazon
    self.environment = environment
    self.tokenService = tokenService
    self.transport = transport
  }

  func current(at now: Instant = .now) throws(TargetError) -> Credentials {
    let known = cached.withLock { $0 }
    if let known, now < known.renewal { return known.credentials }
    do {
      let (credentials, lifetime) = try find()
      cached.withLock { $0 = (credentials, now + lifetime) }
      return credentials
    } catch {
      // Renewal is early, so the old session outlasts a short outage of the token service.
      guard let known, error.kind == .unreachable else { throw error }
      cached.withLock { $0 = (known.credentials, now + Self.fileLifetime) }
      return known.credentials
    }
  }

  /// Makes the next call look for credentials again, because the server has refused these.
  func forget() { cached.withLock { $0 = nil } }

  private func find() throws(TargetError) -> (Credentials, lifetime: Duration) {
    let settings = try AWSSettings(environment: environment)
    let inVariables = { (key: String) in settings.variable("AWS_" + key.uppercased()) }
    if let found = try find(in: "the AWS_* variables", inVariables) { return found }
    let profile = "profile \(settings.profileName.goQuoted)"
    let inProfile = { (key: String) in settings.profile["aws_" + key] ?? settings.profile[key] }
    if let found = try find(in: profile, inProfile) { return found }
    let others = ["credential_process", "source_profile", "credential_source", "sso_account_id"]
    let unsupported = others.first { settings.profile[$0] != nil }
    // A profile that cannot be used must not be replaced by another identity.
    let isAbsent = settings.profile.isEmpty && settings.profileName != "default"
    if unsupported == nil, !isAbsent, let role = try RoleEndpoint(settings, isAmazon: isAmazon) {
      return (try role.credentials(settings, over: transport), Self.roleLifetime)
    }
    let reason =
      if let key = unsupported {
        "\(profile) uses \(key), which is not supported"
      } else {
        "no S3 credentials were found"
      }
    let file = settings.paths.last ?? "the file that AWS_SHARED_CREDENTIALS_FILE names"
    throw TargetError(
      .refused,
      "\(reason). Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_WEB_IDENTITY_TOKEN_FILE "
        + "and AWS_ROLE_ARN, or give \(profile) an access key in \(file)")
  }

  private func find(
    in source: String, _ value: (String) -> String?
  ) throws(TargetError) -> (Credentials, lifetime: Duration)? {
    let (keyID, secret) = (value("access_key_id"), value("secret_access_key"))
    if keyID != nil || secret != nil {
      let credentials = try Credentials(
        keyID: keyID, secret: secret, sessionToken: value("session_token"), source: source)
      return (credentials, Self.fileLifetime)
    }
    guard let tokenFile = value("web_identity_token_file") else { return nil }
    let credentials = try assumeRole(
      value("role_arn"), session: value("role_session_name") ?? "apus", tokenFile: tokenFile)
    return (credentials, Self.sessionLifetime)
  }

  /// STS's AssumeRoleWithWebIdentity, which is not signed. MinIO does not require a role.
  private func assumeRole(
    _ role: String?, session: String, tokenFile: String
  ) throws(TargetError) -> Credentials {
    let token = try SettingsText.token(in: tokenFile, named: "web identity token")
    var form = [
      "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleSessionName": session,
      "WebIdentityToken": token,
    ]
    form["RoleArn"] = role
    let request = HTTPRequest(
      method: "POST", url: tokenService.origin + tokenService.path + "/",
      headers: ["content-type": "application/x-www-form-urlencoded"],
      body: Bytes(PercentCoding.encode(form).utf8))
    let source = "the response of \(tokenService.origin)"
    let response: HTTPResponse
    do throws(TargetError) {
      response = try transport.send(request)
      guard response.status == 200 else {
        throw ServiceFailure(response).error(hiding: [token])
      }
    } catch {
      throw error.prefixed("exchange the web identity token at \(tokenService.origin)")
    }
    let values = XMLElement.root(of: response.body)?["AssumeRoleWithWebIdentityResult"]?[
      "Credentials"]
    return try Credentials(
      keyID: values?["AccessKeyId"]?.text, secret: values?["SecretAccessKey"]?.text,
      sessionToken: values?["SessionToken"]?.text, source: source)
  }
}
