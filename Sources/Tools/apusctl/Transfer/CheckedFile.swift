import ApusCommandKit
import EtcdAPI
import FoundationEssentials

/// The keys of a file that is well-formed and has no key twice. They are a copy, so that a pipe can
/// be read again, and an edit during the import cannot bypass the check.
struct CheckedFile {
  let entries: KeySpool
  /// The longest prefix that all keys have.
  let prefix: Data
  /// See ``KeyFileReader/lacksValues``.
  let lacksValues: Bool

  init(_ path: String, _ call: Invocation) throws(CommandFailure) {
    let input = try TextInput(path)
    defer { input.progress.clear() }
    let reader = KeyFileReader(input)
    let entries = try KeySpool(in: call.temporaryDirectory)
    var (prefix, previous, isAscending) = (Data(), Data(), true)
    try reader.read { pair, line throws(CommandFailure) in
      if previous.isEmpty { prefix = pair.key }
      while !pair.key.starts(with: prefix) { prefix.removeLast() }
      isAscending = isAscending && previous.lexicographicallyPrecedes(pair.key)
      previous = pair.key
      try entries.append(KeySpool.Entry(pair: pair, line: line))
    }
    input.progress.clear()
    if !isAscending, let (first, second) = try entries.duplicate() {
      throw CommandFailure(
        CommandFailure.Code.invalidInput,
        "\(input.name), \(second.place) is also on line \(first.line). Remove one of them")
    }
    if entries.count == 0 { call.console.printError("Warning: \(input.name) has no keys.") }
    if reader.isPartial {
      call.console.printError("Warning: get has left keys out of this file, because of --limit.")
    }
    if reader.lacksValues {
      call.console.printError(
        "Warning: a response has no values. They are empty, or get was run with --keys-only.")
    }
    (self.entries, self.prefix, lacksValues) = (entries, prefix, reader.lacksValues)
  }
}
