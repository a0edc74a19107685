/// Work of another thread that a loop may do in its place, while that sleeps: see
/// ``Inbox/send(_:asErrandOf:_:)``.
public protocol Errand: AnyObject {
  /// Does the work on the calling thread if its own sleeps; otherwise like ``handOver()``.
  func run()
  /// Leaves the work to its own thread.
  func handOver()
}

public enum ErrandKind: Sendable {
  /// Takes microseconds, unless a page has to come from the disk.
  case brief
  /// Waits for the disk. What brief errands bring is sent off before it.
  case waiting
}

/// The errands that a loop has yet to run.
struct Errands {
  private var brief: [any Errand] = []
  private var waiting: [any Errand] = []

  var isEmpty: Bool { brief.isEmpty && waiting.isEmpty }

  mutating func add(_ errand: any Errand, _ kind: ErrandKind) {
    switch kind {
    case .brief: brief.append(errand)
    case .waiting: waiting.append(errand)
    }
  }

  /// Those of the first kind that has any.
  mutating func takeNext() -> [any Errand] {
    var next: [any Errand] = []
    if brief.isEmpty { swap(&next, &waiting) } else { swap(&next, &brief) }
    return next
  }

  mutating func handOver() {
    while !isEmpty {
      for errand in takeNext() { errand.handOver() }
    }
  }
}
