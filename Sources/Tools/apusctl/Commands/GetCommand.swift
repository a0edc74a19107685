// get

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

enum GetCommand {
  static let flags: [FlagSpec] = [
    FlagSpec(
      "consistency", .string, "l", values: ["l", "s"],
      "l (linearizable) is always current; s (serializable) needs no quorum, but may be stale"),
    FlagSpec(
      "order", .string, "", values: ["ASCEND", "DESCEND"],
      "direction of the sort: ASCEND or DESCEND"),
    FlagSpec(
      "sort-by", .string, "", values: ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"],
      "field to sort by: CREATE, KEY, MODIFY, VALUE or VERSION"),
    FlagSpec("limit", .int64, "0", "read at most this many keys; 0 reads all"),
    FlagSpec("rev", .int64, "0", "read the keys as they were at this revision"),
    FlagSpec(
      "min-create-rev", .int64, "0", "leave out keys that were created before this revision"),
    FlagSpec("max-create-rev", .int64, "0", "leave out keys that were created after this revision"),
    FlagSpec(
      "min-mod-rev", .int64, "0", "leave out keys that were last changed before this revision"),
    FlagSpec(
      "max-mod-rev", .int64, "0", "leave out keys that were last changed after this revision"),
    .toggle("prefix", "read all keys that begin with the argument"),
    .toggle("from-key", "read this key and all that sort after it"),
    .toggle("keys-only", "leave out the values"),
    .toggle("count-only", "print how many keys match; needs -w fields"),
    .toggle("print-value-only", "leave out the keys; only with -w simple"),
    .toggle("stream", "receive a large result in parts"),
  ]

  static let spec = CommandSpec(
    "get", "[options] <key> [range_end]",
    "Reads a key, or the keys from it up to but excluding range_end",
    examples: ["get /app/colour", "get --prefix /app/ --keys-only", "get /app/colour --rev 42"],
    group: .keyValue,
    flags: flags + [revisionOnly], action: run)

  /// It is not among ``flags``, because an operation of a transaction has no use for it.
  private static let revisionOnly = FlagSpec.toggle(
    "print-revision-only", "print only the store's current revision, whatever --write-out says")

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    let request = try request(call.positionals, call.flags)
    let session = try await call.connect()
    let streams = call.flags.bool("stream")
    let response = try await reporting { () async throws(EtcdClientError) in
      streams
        ? try await gather(session.client.rangeStream(request))
        : try await session.client.range(request)
    }
    if call.flags.bool(revisionOnly.name) {
      return call.console.print("\(response.header.revision)")
    }
    let valuesOnly = call.flags.bool("print-value-only")
    if call.flags.bool("count-only"), session.format != .fields {
      throw .badArguments("--count-only is only for `--write-out=fields`")
    }
    if valuesOnly, session.format != .simple {
      throw .badArguments("print-value-only is only for `--write-out=simple`")
    }
    try show(response, session, valuesOnly: valuesOnly)
  }

  static func show(
    _ response: Etcdserverpb_RangeResponse, _ session: Session, valuesOnly: Bool = false
  ) throws(CommandFailure) {
    if session.format == .json { return JSONPrinter.print(response, to: session.console) }
    try session.show(
      simple: {
        $0.valuesOnly = valuesOnly
        $0.range(response)
      }, json: { JSONPrinter.range(response) }, fields: { $0.range(response) },
      protobuf: response)
  }

  /// The one answer that the parts stand for: the header and the count come with any of them.
  private static func gather(
    _ parts: ResponseStream<Etcdserverpb_RangeStreamResponse>
  ) async throws(EtcdClientError) -> Etcdserverpb_RangeResponse {
    var whole = Etcdserverpb_RangeResponse()
    while let part = try await parts.next()?.rangeResponse {
      if part.hasHeader { whole.header = part.header }
      whole.kvs += part.kvs
      whole.more = whole.more || part.more
      if part.count != 0 { whole.count = part.count }
    }
    return whole
  }

  /// The request that the words ask for; used for operations of transactions too.
  static func request(
    _ words: [String], _ flags: FlagValues
  ) throws(CommandFailure) -> Etcdserverpb_RangeRequest {
    try checkArguments(words, flags)
    var request = Etcdserverpb_RangeRequest()
    switch flags.string("consistency") {
    case "l": break
    case "s": request.serializable = true
    case let other: throw badFeature("unknown consistency flag \(GoText.quote(other))")
    }
    (request.key, request.rangeEnd) = KeyRange.resolve(
      key: words[0], end: words.count > 1 ? words[1] : nil, isPrefix: flags.bool("prefix"),
      isFromKey: flags.bool("from-key"))
    request.limit = flags.int64("limit")
    request.revision = max(flags.int64("rev"), 0)
    request.keysOnly = flags.bool("keys-only")
    request.countOnly = flags.bool("count-only")
    try setOrder(&request, flags)
    try setRevisionBounds(&request, flags)
    return request
  }

  private static func badFeature(_ message: String) -> CommandFailure {
    CommandFailure(CommandFailure.Code.badFeature, message)
  }

  private static func checkArguments(
    _ words: [String], _ flags: FlagValues
  ) throws(CommandFailure) {
    guard !words.isEmpty else {
      throw .badArguments(
        "get command needs one argument as key and an optional argument as range_end")
    }
    if flags.bool("prefix"), flags.bool("from-key") {
      throw .badArguments("`--prefix` and `--from-key` cannot be set at the same time, choose one")
    }
    if flags.bool("keys-only"), flags.bool("count-only") {
      throw .badArguments(
        "`--keys-only` and `--count-only` cannot be set at the same time, choose one")
    }
    if words.count > 1, flags.bool("prefix") || flags.bool("from-key") {
      throw .badArguments(
        "too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
    }
  }

  private static func setOrder(
    _ request: inout Etcdserverpb_RangeRequest, _ flags: FlagValues
  ) throws(CommandFailure) {
    let order = flags.string("order")
    switch order.uppercased() {
    case "": request.sortOrder = .none
    case "ASCEND": request.sortOrder = .ascend
    case "DESCEND": request.sortOrder = .descend
    default: throw badFeature("bad sort order \(order)")
    }
    let target = flags.string("sort-by")
    switch target.uppercased() {
    case "", "KEY": request.sortTarget = .key
    case "CREATE": request.sortTarget = .create
    case "MODIFY": request.sortTarget = .mod
    case "VALUE": request.sortTarget = .value
    case "VERSION": request.sortTarget = .version
    default: throw badFeature("bad sort target \(target)")
    }
    // This is the order of the store anyway, and unsorted a limit can stop early.
    if request.sortTarget == .key, request.sortOrder == .ascend { request.sortOrder = .none }
  }

  private static func setRevisionBounds(
    _ request: inout Etcdserverpb_RangeRequest, _ flags: FlagValues
  ) throws(CommandFailure) {
    let bounds = ["create", "mod"].map { kind in
      (flags.int64("min-\(kind)-rev"), flags.int64("max-\(kind)-rev"))
    }
    for ((low, high), kind) in zip(bounds, ["Create", "Mod"]) where high > 0 && low > high {
      throw badFeature("getMin\(kind)Rev(=\(low)) > getMax\(kind)Rev(=\(high))")
    }
    (request.minCreateRevision, request.maxCreateRevision) = bounds[0]
    (request.minModRevision, request.maxModRevision) = bounds[1]
  }
}
