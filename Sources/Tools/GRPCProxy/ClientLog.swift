import ApusObservability
import Logging

/// Writes what the client library says about the members into the proxy's log.
struct ClientLog: LogHandler {
  let log: EtcdLogger
  var logLevel: Logger.Level
  var metadata: Logger.Metadata = [:]

  static func logger(writingTo log: EtcdLogger) -> Logger {
    Logger(label: log.name) { _ in
      ClientLog(log: log, logLevel: log.isEnabled(.debug) ? .debug : .info)
    }
  }

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  func log(event: LogEvent) {
    log.sink.write(
      level: event.level >= .info ? .info : .debug, logger: log.name, file: event.file,
      line: event.line, message: event.message.description
    ) { line in
      for (key, value) in (event.metadata ?? [:]).sorted(by: { $0.key < $1.key }) {
        line.add(key, value.description)
      }
    }
  }
}
