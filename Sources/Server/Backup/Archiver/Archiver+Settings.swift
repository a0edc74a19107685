// A member writes and deletes only while its settings are those that the target records.

import ApusBase

extension Archiver {
  /// The settings file of this member's history, if it has this member's settings.
  var agreedSettings: SettingsFile? {
    progress?.settingsFile.flatMap { $0.settings == settings.shared ? $0 : nil }
  }

  /// - Parameter own: the one of `histories` that is proved to be this cluster's.
  mutating func compareSettings(with histories: [HistorySurvey], own: HistorySurvey?) {
    // A new history has its own retention. But it must not be a way around the backup's key.
    let reference = own ?? (progress == nil ? histories.last : nil)
    if let file = own?.settingsFiles.last { lastSettingsFile = file }
    var found =
      reference.flatMap(keyConflict) ?? own.flatMap { retentionConflict($0) ?? lossConflict($0) }
    // The loss of the backup does not make wrong settings right.
    if reference == nil { found = conflict }
    if found == nil { mayReconfigure = false }
    if mayReconfigure { found = nil }
    if found != conflict {
      actions.append(.report(found.map(Event.settingsDiffer) ?? .settingsAgree))
    }
    conflict = found
    if conflict != nil { isWriter = false }
  }

  private func keyConflict(_ history: HistorySurvey) -> String? {
    let own = settings.shared
    guard let recorded = history.settingsFiles.last?.settings else {
      return history.needsOtherKey
        ? "this member has \(own.encryption), and cannot read the backup's files" : nil
    }
    // A key file that has a new key in front of the recorded one asks for a rotation. A return to
    // an earlier key does not, or two members could switch back and forth for ever.
    let isRotation =
      settings.keyIDs.contains(recorded.keyID)
      && !history.settingsFiles.contains { $0.settings.keyID == own.keyID }
    guard recorded.keyID != own.keyID, !isRotation else { return nil }
    return
      "the backup has \(recorded.encryption), but --backup-key-file gives this member \(own.encryption)"
  }

  private func retentionConflict(_ history: HistorySurvey) -> String? {
    let own = settings.shared.retention
    guard let recorded = history.settingsFiles.last?.settings.retention, recorded != own else {
      return nil
    }
    return "the backup has a retention of \(GoDuration.format(recorded)), but this member has "
      + "--backup-retention=\(GoDuration.format(own))"
  }

  /// Only a member that has seen a lost settings file may write it again.
  private func lossConflict(_ history: HistorySurvey) -> String? {
    guard history.settingsFiles.isEmpty, history.tail.last?.timing != nil else { return nil }
    if lastSettingsFile?.history == history.id, lastSettingsFile?.settings == settings.shared {
      return nil
    }
    return "the backup has lost its settings file, so this member's settings cannot be confirmed"
  }

  mutating func beginSettingsFile(_ progress: Progress) {
    let file = SettingsFile(
      history: progress.history, number: (progress.settingsFile?.number ?? 0) + 1,
      settings: settings.shared)
    // From the next snapshot on, the new key is enough for a restore. That snapshot also makes
    // readers of format 1 refuse the history, which would otherwise overlook the new segments.
    if progress.settingsFile?.settings.keyID != file.settings.keyID {
      outdatedSnapshot = progress.snapshot
    }
    logJob = .writeSettings(file)
    actions.append(.writeSettings(file))
  }

  mutating func settingsWritten(_ succeeded: Bool, now: Instant) {
    guard case .writeSettings(let file) = logJob else {
      preconditionFailure("no settings were begun")
    }
    logJob = nil
    guard succeeded else { return logJobFailed(now: now) }
    (logRetry, mayReconfigure) = (Backoff(), false)
    guard progress?.history == file.history else { return }
    actions.append(.report(.settingsWritten(file.settings)))
    progress?.settingsFile = file
    lastSettingsFile = file
    // Another member may have written other settings at the same time.
    if progress?.hasFiles == true { needsSurvey = true }
  }
}
