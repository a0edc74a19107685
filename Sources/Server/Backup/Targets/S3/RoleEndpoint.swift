import ApusBase

/// A local service that hands out the temporary credentials of a container's or an instance's role.
enum RoleEndpoint: Equatable {
  /// ECS and EKS Pod Identity:
  /// https://docs.aws.amazon.com/sdkref/latest/guide/feature-container-credentials.html
  case container(url: String)
  /// Version 2 of EC2's instance metadata service (the same guide, "IMDS credential provider").
  case instance(origin: String)

  private static let ecsHost = "169.254.170.2"
  private static let podIdentityHosts = ["169.254.170.23", "[fd00:ec2::23]"]

  /// Returns nil if the settings select no such service.
  ///
  /// - Parameter isAmazon: whether the bucket is Amazon's. Another server has no use for the
  ///   instance's credentials and must not see them, so they are then sought only on request.
  init?(_ settings: AWSSettings, isAmazon: Bool) throws(TargetError) {
    let relative = settings.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").map {
      "http://\(Self.ecsHost)\($0)"
    }
    if let url = relative ?? settings.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI") {
      try Self.requireProtection(of: url)
      self = .container(url: url)
      return
    }
    func setting(_ key: String) -> String? {
      settings.variable("AWS_" + key.uppercased()) ?? settings.profile[key]
    }
    guard settings.variable("AWS_EC2_METADATA_DISABLED")?.unquoted.lowercased() != "true" else {
      return nil
    }
    if let endpoint = setting("ec2_metadata_service_endpoint") {
      self = .instance(origin: try ServiceAddress(endpoint, service: "instance metadata").origin)
    } else if isAmazon {
      let isIPv6 = setting("ec2_metadata_service_endpoint_mode")?.lowercased() == "ipv6"
      self = .instance(origin: isIPv6 ? "http://[fd00:ec2::254]" : "http://169.254.169.254")
    } else {
      return nil
    }
  }

  /// The token and the credentials must not cross a network in clear.
  private static func requireProtection(of url: String) throws(TargetError) {
    if let (scheme, rest) = URLText.split(url) {
      let address = try ServiceAddress(
        "\(scheme)://\(rest.prefix { $0 != "/" })", service: "container credentials")
      let port = address.host.hasSuffix("]") ? nil : address.host.lastIndex(of: ":")
      let host = String(address.host[..<(port ?? address.host.endIndex)])
      let octets = host.split(separator: ".").map { UInt8($0) }
      let isLoopback = octets.count == 4 && octets[0] == 127 && !octets.contains(nil)
      if scheme == "https" || isLoopback
        || (["localhost", "[::1]", ecsHost] + podIdentityHosts).contains(host)
      {
        return
      }
    }
    throw TargetError(
      .invalid,
      "the container credentials URI must begin with https://, or with http:// and a loopback address "
        + "or that of the ECS or EKS agent")
  }

  var name: String {
    if case .container = self {
      "the container credentials endpoint"
    } else {
      "the instance metadata service"
    }
  }

  func credentials(_ settings: AWSSettings, over transport: any HTTPTransport) throws(TargetError)
    -> Credentials
  {
    let document: JSONValue?
    do { document = JSONValue(parsing: try fetch(settings, transport)) } catch {
      throw error.prefixed(
        "no S3 credentials are in the AWS_* variables or files, and \(name) gave none")
    }
    return try Credentials(
      keyID: document?["AccessKeyId"]?.text, secret: document?["SecretAccessKey"]?.text,
      sessionToken: document?["Token"]?.text, source: "the response of \(name)")
  }

  private func fetch(_ settings: AWSSettings, _ transport: any HTTPTransport) throws(TargetError)
    -> String
  {
    /// Errors never quote the response, which may repeat a token.
    func send(_ method: String, _ url: String, _ headers: [String: String]) throws(TargetError)
      -> String
    {
      guard headers.values.joined().utf8.allSatisfy({ (0x20...0x7e).contains($0) }) else {
        throw TargetError(.refused, "the token contains a line break or a character outside ASCII")
      }
      let response = try transport.send(
        HTTPRequest(
          method: method, url: url, headers: headers, body: method == "PUT" ? [] : nil,
          isLocal: true))
      guard response.status == 200 else {
        throw TargetError(
          ServiceFailure(response).kind == .unreachable ? .unreachable : .refused,
          "HTTP status \(response.status). Check that an IAM role is assigned")
      }
      return String(decoding: response.body, as: UTF8.self).withoutOuterBlanks
    }
    switch self {
    case .container(let url):
      var token = settings.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")
      if let file = settings.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        token = try SettingsText.token(in: file, named: "container authorization token")
      }
      return try send("GET", url, token.map { ["authorization": $0] } ?? [:])
    case .instance(let origin):
      let token = try send(
        "PUT", origin + "/latest/api/token", ["x-aws-ec2-metadata-token-ttl-seconds": "60"])
      let (roles, headers) = (
        origin + "/latest/meta-data/iam/security-credentials/", ["x-aws-ec2-metadata-token": token]
      )
      let role = try send("GET", roles, headers)
      guard role.isAlphanumeric(or: "+=,.@_-") else {
        throw TargetError(.refused, "its response names no IAM role")
      }
      return try send("GET", roles + role, headers)
    }
  }
}
