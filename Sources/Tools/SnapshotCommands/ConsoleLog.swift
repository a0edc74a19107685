// Log lines in the form that etcdutl has for people.

import ApusBase
public import ApusCommandKit
import FoundationEssentials

/// Writes `time TAB level TAB message TAB {fields}` to standard error.
public struct ConsoleLog: Sendable {
  private let console: Console

  public init(console: Console) { self.console = console }

  public func info(_ message: String, _ fields: (String, String)...) {
    let shown = JSONValue.object(fields.map { .init($0.0, .string($0.1)) })
    console.printError(
      "\(Date.now.formatted(.iso8601))\tinfo\t\(message)\t\(shown.line(.html, isSpaced: true))")
  }
}
