// Whether a member's log is whole, and how far it can be read.

import ApusBase
import RaftActor

struct LogCheck {
  /// The entries that can be read, up to the damage if there is some.
  private(set) var entries: ClosedRange<LogIndex>?
  /// What a start would find; nil if the log is refused.
  private(set) var recovered: WALRecovered?
  /// Where the damage begins, and what it is.
  private(set) var damage: String?

  /// Reads all segments, those too that a start has no need of.
  ///
  /// - Parameter segmentDone: is called after each segment.
  init(directory: String, segmentDone: () -> Void) {
    let reader = WALReader(directory: directory)
    var refusal: String?
    do throws(WALError) { recovered = try reader.recover() } catch { refusal = error.description }
    do throws(WALError) {
      var first: LogIndex?
      var last: LogIndex = 0
      let end = try reader.forEachEntry(segmentDone: segmentDone) { entry in
        first = first ?? entry.index
        last = entry.index
      }
      if let first { entries = first...max(first, last) }
      // What the next start cuts off was never acknowledged.
      if recovered?.tornTail == nil { damage = end ?? refusal }
    } catch {
      damage = error.description
    }
  }
}
