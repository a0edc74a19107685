import RaftActor

extension WALReader {
  /// Reads the entries of all segments in the order in which they were written: a later one replaces what
  /// was at its index and behind.
  ///
  /// - Parameter segmentDone: is called after each segment.
  /// - Returns: where a record could not be read, and why; nil if all could.
  func forEachEntry(
    segmentDone: () -> Void = {}, _ body: (Entry) -> Void
  ) throws(WALError) -> String? {
    for segment in try segments() {
      let end = try forEachRecord(in: segment) { (record) throws(WALError) in
        guard record.kind == .entry, let entry = try? Entry(decoding: record.data) else { return }
        body(entry)
      }
      switch end.step {
      case .record, .end: segmentDone()
      case .invalid(let reason, _), .beyondFile(let reason):
        return "\(directory)/\(segment.name) at offset \(end.offset): \(reason)"
      }
    }
    return nil
  }
}
