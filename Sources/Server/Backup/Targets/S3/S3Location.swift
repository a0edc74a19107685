import ApusBase

/// The bucket, prefix and servers of an `s3://` URL, after options, variables and files are merged.
struct S3Location: CustomStringConvertible {
  let bucket: String
  /// Empty, or a path that ends with a slash.
  let prefix: String
  let region: String
  /// Includes the bucket, in the host or in the path.
  let address: ServiceAddress
  let tokenService: ServiceAddress
  let caFile: String?
  let kmsKeyID: String?

  /// - Parameter text: what follows `s3://`. As in AWS's tools, it is not percent-encoded. Errors do
  ///   not quote it, as it may contain a password.
  init(_ text: Substring, options: TargetOptions) throws(TargetError) {
    let parts = text.split(separator: "/")
    guard let bucket = parts.first, !text.hasPrefix("/"), bucket.isAlphanumeric(or: "-._"),
      !text.contains("?"), !parts.contains("."), !parts.contains("..")
    else {
      throw TargetError(
        .invalid,
        "an S3 URL must have the form s3://BUCKET/PREFIX. Give the endpoint and the region with "
          + "their flags, and credentials with AWS_* variables")
    }
    self.bucket = String(bucket)
    prefix = parts.dropFirst().map { $0 + "/" }.joined()

    let settings = try AWSSettings(environment: options.environment)
    func setting(_ option: String, _ variable: String?, _ key: String) -> String? {
      option.isEmpty ? variable ?? settings.profile[key] : option
    }
    region =
      setting(options.s3Region, settings.variable("AWS_REGION", "AWS_DEFAULT_REGION"), "region")?
      .lowercased() ?? "us-east-1"
    guard region.isAlphanumeric(or: "-_") else {
      throw TargetError(.invalid, "\(region.goQuoted) is not the name of an S3 region")
    }
    kmsKeyID = options.s3KMSKeyID.isEmpty ? nil : options.s3KMSKeyID.withoutOuterBlanks
    guard kmsKeyID?.isAlphanumeric(or: "-_:/.") != false else {
      throw TargetError(
        .invalid, "\(options.s3KMSKeyID.goQuoted) is not the ID, ARN or alias of a KMS key")
    }
    caFile = setting(options.s3CAFile, settings.variable("AWS_CA_BUNDLE"), "ca_bundle")
    if let caFile {
      do { _ = try WholeFile.read(caFile, bytesMax: 1) } catch {
        throw TargetError(.invalid, "cannot read the S3 CA file: \(error)")
      }
    }

    let endpoint = options.s3Endpoint.isEmpty ? try settings.endpoint(of: "s3") : options.s3Endpoint
    var address = ServiceAddress(service: "s3", region: region)
    if let endpoint { address = try ServiceAddress(endpoint, service: "S3") }
    // A wildcard certificate does not cover a name with dots.
    let fitsHost = bucket.isAlphanumeric(or: "-") && !bucket.contains(where: \.isUppercase)
    let prefersHost = options.s3Addressing == .auto && endpoint == nil && fitsHost
    if options.s3Addressing == .virtual || prefersHost {
      address.host = "\(bucket).\(address.host)"
    } else {
      address.path += "/\(bucket)"
    }
    self.address = address

    let tokenFile =
      settings.variable("AWS_WEB_IDENTITY_TOKEN_FILE")
      ?? settings.profile["web_identity_token_file"]
    if let tokenEndpoint = try settings.endpoint(of: "sts", isUsed: tokenFile != nil) {
      tokenService = try ServiceAddress(tokenEndpoint, service: "STS")
    } else {
      tokenService = ServiceAddress(service: "sts", region: region)
    }
  }

  var description: String { "s3://\(bucket)/\(prefix)" }

  /// The encoded path of an object, or of the bucket for nil.
  func path(of name: String?) -> String {
    guard let name else { return address.path.isEmpty ? "/" : address.path }
    return address.path + "/" + PercentCoding.encode(prefix + name, keepingSlashes: true)
  }
}
