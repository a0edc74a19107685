import ApusBase
import ApusCommandKit
import EtcdAPI
import FoundationEssentials

/// Reads the lines of `export`, an array of them, or the output of `get -w json`.
final class KeyFileReader {
  typealias Consumer = (Mvccpb_KeyValue, _ line: Int) throws(CommandFailure) -> Void

  private struct Fields {
    var key: Data?
    var value: Data?
    var lease: Int64?
  }

  private let scanner: JSONReader<CommandFailure>
  /// Whether a response of `get` was cut short by `--limit`.
  private(set) var isPartial = false
  /// Whether a response of `get` has keys but no value. Its JSON also omits empty values, so this
  /// does not prove `--keys-only`.
  private(set) var lacksValues = false

  init(_ input: TextInput) {
    scanner = JSONReader(nextPiece: input.nextPiece) { problem, line in
      let failure = CommandFailure(
        CommandFailure.Code.invalidInput, "\(input.name), line \(line): \(problem)")
      return input.hasEnded
        ? failure.adding("If an export was interrupted, keys are missing, so export again")
        : failure
    }
  }

  func read(_ consume: Consumer) throws(CommandFailure) {
    while try scanner.hasDocument() {
      if try scanner.isAt("[") {
        try scanner.array { () throws(CommandFailure) in try readObject(consume) }
      } else {
        try readObject(consume)
      }
    }
  }

  private func readObject(_ consume: Consumer) throws(CommandFailure) {
    var fields = Fields()
    var isResponse = false
    var line: Int?
    try scanner.object { name throws(CommandFailure) in
      line = line ?? scanner.line
      let isBase64 = name.hasSuffix(KeyLine.base64Suffix)
      switch name {
      case "key", "key" + KeyLine.base64Suffix:
        try set(&fields.key, "key", to: data(isBase64: isBase64))
      case "value", "value" + KeyLine.base64Suffix:
        try set(&fields.value, "value", to: data(isBase64: isBase64))
      case "lease":
        guard let id = UInt64(try scanner.string(), radix: 16) else {
          throw scanner.failure("the lease is not a hexadecimal ID")
        }
        try set(&fields.lease, name, to: Int64(bitPattern: id))
      case KeyLine.failureField:
        throw scanner.failure(
          "the export that wrote this file has failed, so keys are missing. Export again, or delete "
            + "this line to import the others")
      default:
        try readResponseField(name, consume)
        isResponse = true
      }
    }
    if isResponse, fields.key == nil, fields.value == nil { return }
    try emit(fields, line: line, consume)
  }

  // MARK: - The output of get

  private func readResponseField(_ name: String, _ consume: Consumer) throws(CommandFailure) {
    switch name {
    case "header": try scanner.object { _ throws(CommandFailure) in _ = try scanner.scalar() }
    case "count": _ = try scanner.scalar()
    case "more": if try scanner.scalar() == "true" { isPartial = true }
    case "kvs":
      var (count, hasValue) = (0, false)
      try scanner.array { () throws(CommandFailure) in
        count += 1
        if try readStoredPair(consume) { hasValue = true }
      }
      if count > 0, !hasValue { lacksValues = true }
    default:
      throw scanner.failure(
        "unknown field \(name.goQuoted). A line has key or key_base64, value or value_base64, and "
          + "optionally lease")
    }
  }

  /// Returns whether the pair has a value.
  private func readStoredPair(_ consume: Consumer) throws(CommandFailure) -> Bool {
    var fields = Fields()
    var line: Int?
    try scanner.object { name throws(CommandFailure) in
      line = line ?? scanner.line
      switch name {
      case "key": try set(&fields.key, name, to: data(isBase64: true))
      case "value": try set(&fields.value, name, to: data(isBase64: true))
      case "lease":
        guard let id = Int64(try scanner.scalar()) else {
          throw scanner.failure("the lease is not a decimal ID")
        }
        try set(&fields.lease, name, to: id)
      case "create_revision", "mod_revision", "version": _ = try scanner.scalar()
      default: throw scanner.failure("unknown field \(name.goQuoted) in kvs")
      }
    }
    let hasValue = fields.value != nil
    fields.value = fields.value ?? Data()
    try emit(fields, line: line, consume)
    return hasValue
  }

  // MARK: - Fields

  private func data(isBase64: Bool) throws(CommandFailure) -> Data {
    let text = try scanner.string()
    guard isBase64 else { return Data(text.utf8) }
    // Foundation accepts misplaced padding, and decodes "====" as a zero byte.
    guard let data = Data(base64Encoded: text), data.base64EncodedString() == text else {
      throw scanner.failure(
        "the string that begins with \(GoText.quote(text.utf8.prefix(16))) is not base64")
    }
    return data
  }

  private func set<Value>(_ field: inout Value?, _ name: String, to value: Value)
    throws(CommandFailure)
  {
    guard field == nil else { throw scanner.failure("the \(name) is given twice") }
    field = value
  }

  private func emit(_ fields: Fields, line: Int?, _ consume: Consumer) throws(CommandFailure) {
    guard let line, let key = fields.key, !key.isEmpty else {
      throw scanner.failure("the key is missing or empty", line: line)
    }
    guard let value = fields.value else {
      throw scanner.failure(#"the value is missing. Write "value":"" for an empty one"#, line: line)
    }
    var pair = Mvccpb_KeyValue()
    (pair.key, pair.value, pair.lease) = (key, value, fields.lease ?? 0)
    try consume(pair, line)
  }
}
