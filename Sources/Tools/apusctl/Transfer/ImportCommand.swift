// import

import ApusBase
import ApusCommandKit

enum ImportCommand {
  static let spec = CommandSpec(
    "import", "[options] <filename>", "Writes the keys in a file from export or get -w json",
    examples: ["import config.jsonl --overwrite --dry-run", "import - < config.jsonl"],
    details: """
      Writes the keys in a file from export or get -w json.

      The whole file is checked and compared with the cluster first. By default, nothing is written
      if a key exists with another value, or has a lease that this cluster lacks. No key is deleted.
      The import is not atomic; after an interruption, run it again.
      """,
    group: .keyValue,
    flags: [
      .toggle("dry-run", "list what would happen, and write nothing"),
      .toggle("overwrite", "replace keys that exist with another value or lease"),
      .toggle("skip-existing", "leave keys that exist as they are"),
      FlagSpec(
        "leases", .string, "keep", values: ImportPlan.Leases.allCases.map(\.rawValue),
        "for a key with a lease: keep the lease, drop the lease, or skip the key"),
    ], needsWholeName: true, action: run)

  @Sendable
  private static func run(_ call: Invocation) async throws(CommandFailure) {
    guard call.positionals.count == 1 else {
      throw .badArguments("import needs one file. Give - for standard input")
    }
    guard let leases = ImportPlan.Leases(rawValue: call.flags.string("leases")) else {
      throw .badArguments("--leases must be keep, drop or skip")
    }
    let whenDifferent: ImportPlan.Action =
      switch (call.flags.bool("overwrite"), call.flags.bool("skip-existing")) {
      case (true, true): throw .badArguments("give --overwrite or --skip-existing, not both")
      case (true, false): .overwrite
      case (false, true): .skip
      case (false, false): .conflict
      }
    let isDryRun = call.flags.bool("dry-run")
    var plan: ImportPlan
    let session: Session
    do throws(CommandFailure) {
      // This comes first, because a password prompt would consume a line of standard input.
      let file = try CheckedFile(call.positionals[0], call)
      session = try await call.connect(limitsResponses: true)
      guard [.simple, .json].contains(session.format) else { throw session.unsupported }
      plan = try await ImportPlan(
        file, leases: leases, whenDifferent: whenDifferent,
        listsKeys: isDryRun && session.format == .simple, session,
        temporaryDirectory: call.temporaryDirectory)
      try refuseLosses(plan, file)
    } catch {
      throw error.adding("Nothing was written")
    }
    try plan.quotas.check(on: call.console)
    do throws(CommandFailure) {
      if !isDryRun { try await plan.write() }
    } catch {
      throw error.adding(
        "The import began at revision \(plan.revision), and has written at least "
          + "\(Shown.keys(plan.written)). Remove the cause, and run it again to write the rest")
    }
    report(plan, isDryRun: isDryRun, session)
  }

  private static func refuseLosses(_ plan: ImportPlan, _ file: CheckedFile) throws(CommandFailure) {
    if let first = plan.firstConflict {
      throw CommandFailure(
        CommandFailure.Code.error,
        "\(first.place) exists with another value or lease (\(Shown.keys(plan.counts[.conflict] ?? 0)) "
          + "in all, which --dry-run lists). Add --skip-existing or --overwrite")
    }
    if file.lacksValues, let first = plan.firstErasure {
      throw CommandFailure(
        CommandFailure.Code.invalidInput,
        "\(first.place) has no value, which would erase the existing one. Create the file with "
          + "export instead")
    }
  }

  private static func report(_ plan: ImportPlan, isDryRun: Bool, _ session: Session) {
    let outcomes: [(word: String, action: ImportPlan.Action)] = [
      ("created", .create), ("overwritten", .overwrite), ("unchanged", .unchanged),
      ("skipped", .skip),
    ]
    let counts = outcomes.map { (word: $0.word, count: plan.counts[$0.action] ?? 0) }
    guard session.format == .simple else {
      let json = JSONValue.object(counts.map { .init($0.word, .int($0.count)) })
        .appending(["dry_run": .bool(isDryRun), "start_revision": .int(plan.revision)])
      return session.console.print(json.goText)
    }
    let text = counts.map { "\(NumberText.grouped($0.count)) \($0.word)" }.joined(separator: ", ")
    session.console.print(
      isDryRun ? "Nothing was written. The result would be: \(text)." : "Imported: \(text).")
  }
}
