// txn

import ApusCommandKit
import EtcdAPI
import EtcdClient

enum TxnCommand {
  static let spec = CommandSpec(
    "txn", "[options]", "Compares keys and runs requests in one atomic step",
    details: """
      Compares keys and runs requests in one atomic step.

      Standard input has three sections, each ended by an empty line: the comparisons, the requests
      to run if all comparisons succeed, and the requests to run otherwise. Quote numbers too.

        value("state") = "idle"

        put state busy

        get state

      Comparisons: ver|version, c|create, m|mod, val|value, lease with =, !=, <, >.
      A lease ID is hexadecimal. It is read as decimal if only that lease exists.
      Requests: get, put and del with the flags of these commands.
      """,
    group: .keyValue,
    flags: [.toggle("interactive", short: "i", "prompt for each section")],
    action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.isEmpty else {
      throw .badArguments("txn command does not accept argument")
    }
    let isInteractive = call.flags.bool("interactive")
    func section(_ prompt: String) throws(CommandFailure) -> [[UInt8]] {
      if isInteractive { call.console.print(prompt) }
      return try readSection(call.console)
    }
    var request = Etcdserverpb_TxnRequest()
    let comparisons = try section("compares:")
    for line in comparisons { request.compare.append(try TxnGrammar.compare(line)) }
    for line in try section("success requests (get, put, del):") {
      request.success.append(try await operation(line, call.console))
    }
    for line in try section("failure requests (get, put, del):") {
      request.failure.append(try await operation(line, call.console))
    }
    let session = try await call.connect()
    // An ID is hexadecimal, as in etcdctl, but scripts also take decimal ones from `-w json`.
    for (index, compare) in request.compare.enumerated() where compare.target == .lease {
      guard let decimal = TxnGrammar.decimalLease(in: comparisons[index]), decimal != compare.lease,
        try await !exists(compare.lease, session), try await exists(decimal, session)
      else { continue }
      request.compare[index].lease = decimal
    }
    let transaction = request
    let response = try await reporting { () async throws(EtcdClientError) in
      try await session.client.txn(transaction)
    }
    try session.show(
      simple: { $0.txn(response) }, json: { JSONPrinter.txn(response) },
      fields: { $0.txn(response) }, protobuf: response)
  }

  private static func exists(_ lease: Int64, _ session: Session) async throws(CommandFailure)
    -> Bool
  {
    try await reporting { () async throws(EtcdClientError) in
      var request = Etcdserverpb_LeaseTimeToLiveRequest()
      request.id = lease
      return try await session.client.leaseTimeToLive(request).grantedTtl > 0
    }
  }

  /// The lines up to an empty one, without blanks at their ends.
  private static func readSection(_ console: Console) throws(CommandFailure) -> [[UInt8]] {
    var lines: [[UInt8]] = []
    while true {
      let line = console.readLine()
      guard line.hasEnd else { throw CommandFailure(CommandFailure.Code.invalidInput, "EOF") }
      let trimmed = WordSplitter.trim(line.bytes)
      if trimmed.isEmpty { return lines }
      lines.append(trimmed)
    }
  }

  private static func operation(
    _ line: [UInt8], _ console: Console
  ) async throws(CommandFailure) -> Etcdserverpb_RequestOp {
    let (operation, deletion) = try TxnGrammar.operation(line)
    if let deletion { await DelCommand.warn(deletion.positionals, deletion.flags, console) }
    return operation
  }
}
