// Keys and values of the store as settings of swift-configuration.

#if Configuration
  import Configuration
  import FoundationEssentials

  /// The settings under a prefix at one revision.
  struct EtcdSnapshot: ConfigSnapshot, CustomStringConvertible {
    let prefix: String
    let secrets: SecretsSpecifier<String, EtcdClient.Bytes>
    var copy: EtcdClient.LiveCopy.State

    var providerName: String { "EtcdProvider[\(prefix)]" }

    /// The default description would print the secrets.
    var description: String { "\(providerName) at revision \(copy.revision)" }

    func storeKey(of key: AbsoluteConfigKey) -> String {
      prefix + key.components.joined(separator: "/")
    }

    func value(forKey key: AbsoluteConfigKey, type: ConfigType) throws -> LookupResult {
      let storeKey = storeKey(of: key)
      return try result(for: storeKey, copy[storeKey]?.value, as: type)
    }

    func result(
      for storeKey: String, _ value: EtcdClient.Bytes?, as type: ConfigType
    ) throws(EtcdClientError) -> LookupResult {
      guard let value else { return LookupResult(encodedKey: storeKey, value: nil) }
      guard let content = ConfigContent(value, as: type) else {
        throw EtcdClientError(.invalidArgument, "the value of \(storeKey) is not of type \(type)")
      }
      let isSecret = secrets.isSecret(key: storeKey, value: value)
      return LookupResult(encodedKey: storeKey, value: ConfigValue(content, isSecret: isSecret))
    }
  }

  extension ConfigContent {
    fileprivate init?(_ value: EtcdClient.Bytes, as type: ConfigType) {
      // A value that was put from a file or a pipe often ends with a newline.
      var text: String { value.string[...].trimmed }

      func array<Element>(_ parse: (String) -> Element?) -> [Element]? {
        let parts = text.isEmpty ? [] : text.split(separator: ",", omittingEmptySubsequences: false)
        let elements = parts.compactMap { parse($0.trimmed) }
        return elements.count == parts.count ? elements : nil
      }

      let content: ConfigContent? =
        switch type {
        case .string: .string(value.string)
        case .int: Int(text).map(Self.int)
        case .double: Double(text).map(Self.double)
        case .bool: Self.truth(of: text).map(Self.bool)
        case .bytes: .bytes(Array(value.data))
        case .stringArray: array { $0 }.map(Self.stringArray)
        case .intArray: array { Int($0) }.map(Self.intArray)
        case .doubleArray: array { Double($0) }.map(Self.doubleArray)
        case .boolArray: array(Self.truth).map(Self.boolArray)
        case .byteChunkArray:
          array(ConfigBytesFromBase64StringDecoder().decode).map(Self.byteChunkArray)
        }
      guard let content else { return nil }
      self = content
    }

    /// Accepts the same words as the package's `EnvironmentVariablesProvider`.
    private static func truth(of text: String) -> Bool? {
      switch text.lowercased() {
      case "true", "yes", "1": true
      case "false", "no", "0": false
      default: nil
      }
    }
  }

  extension Substring {
    fileprivate var trimmed: String {
      var rest = drop(while: \.isWhitespace)
      while rest.last?.isWhitespace == true { rest.removeLast() }
      return String(rest)
    }
  }
#endif
