// Header blocks of requests.

package import ApusHTTP

/// The fields that all requests to one server have. Sessions share them.
package final class RequestFields: Sendable {
  /// What these may take of the table that a server keeps for a connection; paths need the rest.
  private static let tableBytesMax = 3072

  fileprivate let isSecure: Bool
  /// Literals that go into the table, and how many there are.
  fileprivate let indexed: [UInt8]
  fileprivate let indexedCount: Int
  fileprivate let tableBytes: Int
  /// Those that are sent as they are with each request.
  fileprivate let unindexed: [UInt8]
  /// All of them as they are, for servers that want no table.
  fileprivate let plain: [UInt8]

  /// - Parameter others: beyond those that gRPC asks for.
  package init(authority: String, isSecure: Bool, _ others: [HTTPField] = []) {
    var indexed: [UInt8] = []
    var unindexed: [UInt8] = []
    var plain: [UInt8] = []
    var (count, tableBytes) = (0, 0)
    for field in [
      HTTPField(":authority", authority), HTTPField("content-type", "application/grpc"),
      HTTPField("te", "trailers"),
    ] + others {
      let (name, value) = (field.name.utf8, field.value.utf8)
      let bytes = name.count + value.count + RequestHeaders.entryBytes
      plain.appendLiteral(name: name, value, isIndexed: false)
      if tableBytes + bytes <= Self.tableBytesMax {
        indexed.appendLiteral(name: name, value)
        count += 1
        tableBytes += bytes
      } else {
        unindexed.appendLiteral(name: name, value, isIndexed: false)
      }
    }
    self.isSecure = isSecure
    self.indexed = indexed
    indexedCount = count
    self.tableBytes = tableBytes
    self.unindexed = unindexed
    self.plain = plain
  }
}

/// Writes the header blocks of one connection's requests.
///
/// Each field goes into the connection's table with the first request that has it, and is one byte
/// from then on, as with clients that are written in Go.
struct RequestHeaders {
  /// First index of the table that belongs to the connection.
  private static let firstIndex = 62
  /// What an entry takes beyond its name and value (RFC 7541, section 4.1).
  static let entryBytes = 32
  private static let pathNameBytes = 5
  private static let tableBytesMax = Setting.tableBytesDefault

  /// Entries made so far; the newest has the lowest index.
  private var entries = 0
  private var tableBytes = 0
  /// The entry of each method's path, and the first of the fields that all requests have; 0 = there
  /// is none yet.
  private var paths = [UInt8](repeating: 0, count: EtcdMethod.allCases.count)
  private var common = 0
  /// The server wants a smaller table than one that holds all this: nothing is put into it then.
  private var usesTable = true
  private var mustEmptyTable = false

  mutating func limitTable(to bytes: Int) {
    guard bytes < Self.tableBytesMax, usesTable else { return }
    usesTable = false
    mustEmptyTable = true
  }

  /// Appends the header block of a request.
  mutating func append(
    _ method: EtcdMethod, _ fields: RequestFields, _ others: [HTTPField],
    to output: inout [UInt8]
  ) {
    if mustEmptyTable {
      output.append(0x20)
      mustEmptyTable = false
    }
    output.append(0x83)  // :method POST
    output.append(fields.isSecure ? 0x87 : 0x86)  // :scheme https, http
    if method == .other {
      output.appendLiteral(name: ":path".utf8, others[0].value.utf8, isIndexed: false)
    } else {
      appendPath(method, to: &output)
    }
    if !usesTable {
      output.append(contentsOf: fields.plain)
    } else if common == 0 {
      output.append(contentsOf: fields.indexed)
      common = entries + 1
      entries += fields.indexedCount
      tableBytes += fields.tableBytes
    } else {
      for entry in common..<common + fields.indexedCount { output.append(index(of: entry)) }
    }
    if usesTable, !fields.unindexed.isEmpty { output.append(contentsOf: fields.unindexed) }
    for index in (method == .other ? 1 : 0)..<others.count {
      output.appendLiteral(
        name: others[index].name.utf8, others[index].value.utf8, isIndexed: false)
    }
  }

  private mutating func appendPath(_ method: EtcdMethod, to output: inout [UInt8]) {
    let number = method.rawValue
    if paths[number] != 0, usesTable { return output.append(index(of: Int(paths[number]))) }
    let path = method.path
    let bytes = path.utf8CodeUnitCount + Self.pathNameBytes + Self.entryBytes
    let isIndexed = usesTable && tableBytes + bytes <= Self.tableBytesMax
    output.appendLiteral(name: ":path".utf8, path.bytes, isIndexed: isIndexed)
    guard isIndexed else { return }
    entries += 1
    tableBytes += bytes
    paths[number] = UInt8(entries)
  }

  private func index(of entry: Int) -> UInt8 {
    0x80 | UInt8(Self.firstIndex + entries - entry)
  }
}

extension StaticString {
  var bytes: UnsafeBufferPointer<UInt8> {
    UnsafeBufferPointer(start: utf8Start, count: utf8CodeUnitCount)
  }
}

extension [UInt8] {
  /// A field with its name. One that is not indexed may not be indexed by anybody on the way
  /// either.
  fileprivate mutating func appendLiteral(
    name: some Collection<UInt8>, _ value: some Collection<UInt8>, isIndexed: Bool = true
  ) {
    append(isIndexed ? 0x40 : 0x10)
    appendText(name)
    appendText(value)
  }

  private mutating func appendText(_ text: some Collection<UInt8>) {
    var rest = text.count
    if rest < 0x7f {
      append(UInt8(rest))
    } else {
      append(0x7f)
      rest -= 0x7f
      while rest >= 0x80 {
        append(UInt8(rest & 0x7f) | 0x80)
        rest >>= 7
      }
      append(UInt8(rest))
    }
    append(contentsOf: text)
  }
}
