// The RPC, the web UI and `apusctl -w json` share one encoding.

public import ApusBase
import FoundationEssentials

/// A `google.protobuf.StringValue` that holds JSON.
public enum UsageMessage {
  public static func wrap(_ text: some Collection<UInt8>) -> Bytes {
    var writer = ProtobufWriter()
    writer.field(1, text)
    return writer.bytes
  }

  public static func text(in message: Bytes) throws -> Bytes {
    try message.withUnsafeBytes { message in
      var reader = ProtobufReader(message)
      while let field = try reader.next() {
        if field.number == 1 { return try field.bytes() }
      }
      return Bytes("{}".utf8)
    }
  }

  public static func encode(_ json: JSONValue) -> Bytes { wrap(json.compactText.utf8) }

  public static func decode(_ message: Bytes) -> JSONValue? {
    (try? text(in: message)).flatMap { JSONValue(parsing: String(decoding: $0, as: UTF8.self)) }
  }
}

extension UsageRequest {
  public var json: JSONValue {
    .object([
      .init("view", .string(view.rawValue)), .init("prefix", .base64(prefix)),
      .init("limit", .int(limit)),
    ])
  }

  public init?(json: JSONValue) {
    let defaults = UsageRequest(.space).json
    func field(_ name: String) -> JSONValue? { json[name] ?? defaults[name] }
    guard case .object = json, let view = field("view")?.text.flatMap(View.init),
      let prefix = field("prefix")?.decodedBase64,
      let limit = field("limit")?.integer(as: Int.self), (1...Self.rowsMax).contains(limit)
    else { return nil }
    self.init(view, prefix: prefix, limit: limit)
  }
}

extension UsageReport {
  public var json: JSONValue {
    let fields = view.fields
    func members(_ figures: UsageFigures) -> [JSONValue.Member] {
      fields.map { .init($0.name, .int(figures[keyPath: $0.path])) }
    }
    let rows = rows.map { row -> JSONValue in
      var all: [JSONValue.Member] = [
        .init("name", .base64(row.name)), .init("is_prefix", .bool(row.isPrefix)),
      ]
      all += members(row.figures)
      if let limits = row.limits { all.append(.init("limits", limits.json)) }
      return .object(all)
    }
    var all: [JSONValue.Member] = [
      .init("view", .string(view.rawValue)), .init("rows", .array(rows)),
      .init("is_estimate", .bool(isEstimate)),
    ]
    if view != .quotas { all.append(.init("total", .object(members(total)))) }
    if !leases.isEmpty {
      let holders = leases.map { each -> JSONValue in
        .object([
          .init("user", .base64(each.user)), .init("count", .int(each.count)),
          .init("bytes", .int(each.bytes)),
        ])
      }
      all.append(.init("leases", .array(holders)))
    }
    if !sharedQuotas.isEmpty {
      let quotas = sharedQuotas.map { row -> JSONValue in
        .object([
          .init("name", .base64(row.name)), .init("limits", (row.limits ?? QuotaLimits()).json),
        ])
      }
      all.append(.init("shared_quotas", .array(quotas)))
    }
    if let remainder {
      all.append(.init("overhead_bytes", .int(remainder.overheadBytes)))
      all.append(.init("free_bytes", .int(remainder.freeBytes)))
    }
    if let value = largestValue {
      all.append(
        .init(
          "largest_value",
          .object([.init("key", .base64(value.key)), .init("bytes", .int(value.bytes))])))
    }
    return .object(all)
  }

  public init?(json: JSONValue) {
    guard let view = json["view"]?.text.flatMap(UsageRequest.View.init),
      let elements = json["rows"]?.elements
    else { return nil }
    self.init(view)
    // Browsers send reports to the checkup page, so no sum of their figures may overflow.
    var unspent = 1 << 46
    func figure(_ json: JSONValue?) -> Int {
      let figure = min(max(0, json?.integer() ?? 0), unspent)
      unspent -= figure
      return figure
    }
    let fields = view.fields
    func figures(_ json: JSONValue?) -> UsageFigures {
      var figures = UsageFigures()
      for (name, path) in fields { figures[keyPath: path] = figure(json?[name]) }
      return figures
    }
    total = figures(json["total"])
    func row(_ element: JSONValue) -> UsageRow? {
      guard let name = element["name"]?.decodedBase64 else { return nil }
      var row = UsageRow(
        name: name, isPrefix: element["is_prefix"]?.flag ?? false, figures: figures(element))
      row.limits = element["limits"].flatMap(QuotaLimits.init(json:))
      return row
    }
    rows = elements.compactMap(row)
    guard rows.count == elements.count else { return nil }
    sharedQuotas = (json["shared_quotas"]?.elements ?? []).compactMap(row)
    leases = (json["leases"]?.elements ?? []).map {
      Leases(user: $0["user"]?.decodedBase64 ?? [], count: figure($0["count"]))
    }
    remainder = json["overhead_bytes"].map {
      Remainder(overheadBytes: figure($0), freeBytes: figure(json["free_bytes"]))
    }
    isEstimate = json["is_estimate"]?.flag ?? false
    if let value = json["largest_value"], let key = value["key"]?.decodedBase64 {
      largestValue = Value(key: key, bytes: value["bytes"]?.integer() ?? 0)
    }
  }
}

extension UsageRequest.View {
  /// The figures that this view fills in.
  public var fields: [(name: String, path: WritableKeyPath<UsageFigures, Int>)] {
    switch self {
    case .space, .largest:
      [("keys", \.keys), ("live_bytes", \.liveBytes), ("history_bytes", \.historyBytes)]
    case .quotas:
      [
        ("keys", \.keys), ("live_bytes", \.liveBytes), ("write_rate", \.writeRate),
        ("leases", \.leases),
      ]
    case .load, .clients, .writes:
      [
        ("reads", \.reads), ("writes", \.writes), ("bytes_in", \.bytesIn),
        ("bytes_out", \.bytesOut), ("watch_events", \.events),
      ]
    }
  }
}

extension JSONValue {
  var decodedBase64: Bytes? {
    text.flatMap { Data(base64Encoded: $0) }.map { Bytes($0) }
  }
}
