// export

import ApusBase
import ApusCommandKit
import EtcdAPI
import EtcdClient
import FoundationEssentials

enum ExportCommand {
  static let spec = CommandSpec(
    "export", "[options] <prefix>", "Prints the keys with a prefix as JSON lines, for import",
    examples: ["export /config/ > config.jsonl"],
    details: """
      Prints the keys with a prefix as JSON lines, for import.

      All keys are read at one revision. Text stays readable, and binary data is in base64. A key
      with a lease has that lease's ID, but the lease itself is not exported.
      """,
    group: .keyValue,
    flags: [FlagSpec("rev", .int64, "0", "export the keys as they were at this revision")],
    needsWholeName: true, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    var output = KeyFileWriter(call.console)
    do { try await export(call, to: &output) } catch {
      // Even before the first key, because an empty file stands for an empty prefix.
      if call.console.isOutputTerminal { output.finish() } else { output.fail() }
      throw error
    }
  }

  private static func export(_ call: Invocation, to output: inout KeyFileWriter)
    async throws(CommandFailure)
  {
    guard call.positionals.count == 1 else {
      throw .badArguments("export needs one prefix. Give '' for all keys")
    }
    let session = try await call.connect(limitsResponses: true)
    guard [.simple, .json].contains(session.format) else { throw session.unsupported }
    let prefix = Data(RawText.bytes(call.positionals[0]))
    let given = max(call.flags.int64("rev"), 0)
    let all = try await reporting { () async throws(EtcdClientError) in
      try await session.client.count(prefix: prefix, revision: given)
    }
    let revision = given > 0 ? given : all.header.revision
    var keys = ClusterKeys(session.client, prefix: prefix, revision: revision)
    keys.compactionAdvice = "Export again, or export longer prefixes one at a time"
    var leased = 0
    do throws(CommandFailure) {
      let progress = ProgressBar("exporting", total: Int(all.count), besideOutputOf: call.console)
      defer { progress.clear() }
      while let page = try await keys.nextPage() {
        output.write(page)
        leased += page.count { $0.lease != 0 }
        progress.advance(page.count)
      }
    } catch {
      throw error.adding("The output is incomplete")
    }
    output.finish()
    call.console.printError(
      "Exported \(Shown.keys(Int(all.count))) at revision \(revision)"
        + (leased == 0 ? "." : ", \(NumberText.grouped(leased)) with a lease."))
  }
}
