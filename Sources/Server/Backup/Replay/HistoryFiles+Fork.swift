public import ApusBase

extension HistoryFiles {
  /// The first entry that two copies of one cluster may have written differently; nil if none has.
  ///
  /// Both copies continue the same entry, so their files overlap. Only such files are read.
  /// - Parameter known: overlaps that end at or before this entry are skipped.
  public func fork(in target: any BackupTarget, after known: LogIndex = 0) throws -> LogIndex? {
    var longest: SegmentName?
    var read: Segment?
    for name in listing.segments.filter({ $0.timing != nil }).sorted(by: SegmentName.beginsBefore) {
      let other = longest ?? name
      let (short, long) = name.last.index > other.last.index ? (other, name) : (name, other)
      longest = long
      guard name.first <= other.last.index, long.last.index > known,
        name.timing?.clock.process != other.timing?.clock.process
      else { continue }
      do {
        if read?.name != long { read = try target.segment(long) }
        _ = try read?.batches(after: short.last)
      } catch ArchiveError.diverges {
        return other.first
      } catch let error where error.concernsOneFile {
        continue
      }
    }
    return nil
  }
}
