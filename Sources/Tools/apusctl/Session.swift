// A client with the settings of the command line, and the form of the output.

import ApusBase
import ApusCommandKit
import ApusTLS
import EtcdAPI
import EtcdClient
import SwiftProtobuf

struct Session: Sendable {
  private static let limitedResponseBytes = 32 << 20

  let client: EtcdClient
  let endpoints: [Endpoint]
  let format: OutputFormat
  let isHex: Bool
  let console: Console
  /// The time limit of a call.
  let commandTimeout: Duration
  /// `--command-timeout` or its variable was given.
  let hasExplicitTimeout: Bool
  /// The time limit of a call whose duration grows with the store.
  var longTimeout: CallOptions.Timeout { hasExplicitTimeout ? .standard : .whileConnected }

  init(
    flags: FlagValues, console: Console, trimsEndpoints: Bool,
    identity: EtcdClient.Credentials? = nil, limitsResponses: Bool = false
  ) throws(CommandFailure) {
    guard let format = OutputFormat(rawValue: flags.string("write-out")) else {
      throw CommandFailure(CommandFailure.Code.badFeature, "unsupported output format")
    }
    self.format = format
    self.console = console
    isHex = flags.bool("hex")
    commandTimeout = flags.duration("command-timeout")
    hasExplicitTimeout = flags.isSet("command-timeout")
    var options = try Self.options(flags)
    options.credentials = identity
    if limitsResponses, flags.size("max-recv-bytes") <= 0 {
      options.receiveMessageBytesMax = max(Self.limitedResponseBytes, options.sendMessageBytesMax)
    }
    var texts = flags.list("endpoints")
    if trimsEndpoints {
      texts = texts.map(Self.trim)
      if let discovery = Discovery(flags) {
        let found = try discovery.endpoints(console)
        if !found.isEmpty { texts = found }
        if !discovery.acceptsInsecure { options.serverName = discovery.domain }
      }
    }
    let made = try Self.client(texts, options)
    client = made.client
    endpoints = made.endpoints
  }

  static func client(
    _ texts: [String], _ options: EtcdClient.Configuration
  ) throws(CommandFailure) -> (client: EtcdClient, endpoints: [Endpoint]) {
    do throws(EtcdClientError) {
      var endpoints: [Endpoint] = []
      for text in texts { endpoints.append(try Endpoint(text)) }
      return (try EtcdClient(endpoints: endpoints, configuration: options), endpoints)
    } catch {
      // No call has been made: the reason alone says it.
      throw CommandFailure(CommandFailure.Code.badConnection, error.message)
    }
  }

  /// Limits, times and certificates.
  static func options(_ flags: FlagValues) throws(CommandFailure) -> EtcdClient.Configuration {
    var options = EtcdClient.Configuration()
    options.requestTimeout = flags.duration("command-timeout")
    options.keepaliveInterval = flags.duration("keepalive-time")
    options.keepaliveTimeout = flags.duration("keepalive-timeout")
    options.userAgent = "apusctl"
    options.tls = try tls(
      certificate: flags.string("cert"), key: flags.string("key"), roots: flags.string("cacert"),
      isAsked: !flags.bool("insecure-transport"),
      skipsVerification: flags.bool("insecure-skip-tls-verify"))
    let sent = flags.size("max-request-bytes")
    let received = flags.size("max-recv-bytes")
    if sent > 0 { options.sendMessageBytesMax = Int(sent) }
    if received > 0 {
      guard received >= options.sendMessageBytesMax else {
        throw CommandFailure(
          CommandFailure.Code.badConnection,
          "gRPC message recv limit (\(received) bytes) must be greater than send limit "
            + "(\(options.sendMessageBytesMax) bytes)")
      }
      options.receiveMessageBytesMax = Int(received)
    }
    return options
  }

  /// TLS with these files; nil if nothing asks for it.
  static func tls(
    certificate: String, key: String, roots: String, isAsked: Bool, skipsVerification: Bool = false
  ) throws(CommandFailure) -> EtcdClient.TLS? {
    guard isAsked || skipsVerification || !(certificate + key + roots).isEmpty else { return nil }
    var settings = EtcdClient.TLS.defaults
    settings.certificateFile = certificate
    settings.keyFile = key
    settings.trustedCAFile = roots
    settings.verifiesPeer = !skipsVerification
    let source = TLSContextSource(.client, settings)
    do throws(TLSError) {
      _ = try source.current()
    } catch {
      throw .badArguments(error.description)
    }
    return EtcdClient.TLS(source)
  }

  private static func trim(_ text: String) -> String {
    String(decoding: WordSplitter.trim(Array(text.utf8)), as: UTF8.self)
  }

  // MARK: Output

  /// The failure of a command that does not know the wanted form.
  var unsupported: CommandFailure {
    CommandFailure(
      CommandFailure.Code.badFeature, "\(format.rawValue) not supported as output format")
  }

  /// Prints one response in the wanted form. Tables, where they exist, are the caller's.
  ///
  /// - Parameter protobuf: the message whose bytes stand for the response; nil if there is none.
  func show(
    simple: (inout SimplePrinter) -> Void, json: () -> JSONValue,
    fields: ((inout FieldsPrinter) -> Void)?, protobuf: (any Message)?
  ) throws(CommandFailure) {
    switch format {
    case .simple:
      var printer = SimplePrinter(isHex: isHex)
      printer.isTerminal = console.isOutputTerminal
      simple(&printer)
      console.write(printer.bytes)
    case .json: console.print(json().goText)
    case .fields:
      guard let fields else { throw unsupported }
      var printer = FieldsPrinter(hexIDs: isHex)
      fields(&printer)
      console.write(printer.bytes)
    case .protobuf:
      guard let protobuf, let bytes: [UInt8] = try? protobuf.serializedBytes() else {
        throw unsupported
      }
      console.write(bytes)
    case .table: throw unsupported
    }
  }
}
