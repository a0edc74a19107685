// What an offline command has found out, in every form of output.

import ApusBase
public import ApusCommandKit

/// One row of values.
public struct FileReport: Sendable {
  /// A value has a name in each form that has names.
  public struct Value: Sendable {
    let column: String
    let field: String
    let json: JSONValue.Member
    let shown: String
    let plain: String

    /// - Parameters:
    ///   - column: its head in a table.
    ///   - field: its name in the form `fields`.
    ///   - shown: as tables and simple lines have it, if that is another form than `value`.
    public init(
      column: String, field: String, json: String, _ value: some BinaryInteger,
      shown: String? = nil
    ) {
      self.init(column: column, field: field, json: json, plain: "\(value)", shown, isText: false)
    }

    public init(column: String, field: String, json: String, text: String) {
      self.init(column: column, field: field, json: json, plain: text, nil, isText: true)
    }

    private init(
      column: String, field: String, json: String, plain: String, _ shown: String?, isText: Bool
    ) {
      self.column = column
      self.field = field
      self.json = .init(json, isText ? .string(plain) : .number(plain))
      self.plain = plain
      self.shown = shown ?? plain
    }
  }

  private let values: [Value]

  public init(_ values: [Value]) { self.values = values }

  public func print(_ format: OutputFormat, to console: Console) throws(CommandFailure) {
    switch format {
    case .simple: console.print(values.map(\.shown).joined(separator: ", "))
    case .json: console.print(JSONValue.object(values.map(\.json)).goText)
    case .fields: for value in values { console.print("\"\(value.field)\" : \(value.plain)") }
    case .table:
      console.print(Table(header: values.map(\.column), rows: [values.map(\.shown)]))
    case .protobuf:
      throw CommandFailure(
        CommandFailure.Code.badFeature, "protobuf not supported as output format")
    }
  }
}

extension Invocation {
  /// `--write-out`.
  public func outputFormat() throws(CommandFailure) -> OutputFormat {
    guard let format = OutputFormat(rawValue: flags.string("write-out")) else {
      throw CommandFailure(CommandFailure.Code.badFeature, "unsupported output format")
    }
    return format
  }
}
