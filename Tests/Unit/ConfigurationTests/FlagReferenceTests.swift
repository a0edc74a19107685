import Foundation
import Testing

@testable import ApusConfiguration

@Suite struct FlagReferenceTests {
  /// `APUS_REWRITE_DOCS=1` writes the page instead of comparing it.
  @Test func docsListTheFlagsOfTheProgram() throws {
    let page = URL(filePath: #filePath).deletingLastPathComponent()
      .appending(path: "../../../docs/flags.md").standardizedFileURL
    if ProcessInfo.processInfo.environment["APUS_REWRITE_DOCS"] != nil {
      try Data(FlagReference.markdown.utf8).write(to: page)
    }
    let text = try String(contentsOf: page, encoding: .utf8)
    #expect(text == FlagReference.markdown, "rewrite docs/flags.md with APUS_REWRITE_DOCS=1")
  }

  /// The names and defaults that etcd 3.7.1 prints, and those that only Apus has.
  @Test func noFlagIsMissing() {
    let own = [
      "enable-ui", "io-threads", "space-policy", "write-window-bytes", "read-window",
      "client-queue-bytes", "memory-budget", "share-wal-files", "auth-file", "backup-buffer-bytes",
      "metrics-hide-prefixes", "client-cert-user", "audit-log", "audit-level",
      "backup-interval", "backup-key-file", "backup-retention", "backup-s3-addressing",
      "backup-s3-kms-key-id",
      "backup-s3-ca-file",
      "backup-s3-endpoint", "backup-s3-region", "backup-snapshot-interval", "backup-to",
      "hash-check-interval", "leader-priority", "leaving-members", "membership", "repair-attempts",
      "scrub-interval", "auth-legacy-calls", "fast-failover", "leader-handover",
      "unsafe-sync-delay", "compatible-with", "etcd-db-max-age", "permanent-learner",
      "serving-learner", "force-new-cluster-bump-amount",
    ]
    #expect(FlagTable.all.filter { !own.contains($0.name) }.count == 113)
    #expect(Set(FlagTable.all.map(\.name)).count == FlagTable.all.count)
  }
}
