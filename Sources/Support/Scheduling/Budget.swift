import Synchronization

/// A number of bytes that several holders share, on any threads. Each holder has a ``Permit``.
public final class Budget: Sendable {
  public let limit: Int
  private let parent: Budget?
  private let count = Atomic<Int>(0)

  /// - Parameter parent: a budget of which this one is a part.
  public init(limit: Int = .max, within parent: Budget? = nil) {
    self.limit = limit
    self.parent = parent
  }

  public var used: Int { count.load(ordering: .relaxed) }
  /// Negative while the budget is overdrawn.
  public var available: Int { min(limit - used, parent?.available ?? .max) }

  fileprivate func add(_ bytes: Int) {
    count.add(bytes, ordering: .relaxed)
    parent?.add(bytes)
  }
}

/// One holder's part of a ``Budget``. It cannot be copied and returns its bytes when it is
/// destroyed, so no path can forget to return them, or return them twice.
public struct Permit: ~Copyable, Sendable {
  private let budget: Budget?
  public private(set) var bytes = 0

  /// Takes `bytes` even if that overdraws the budget, which is nil if there is no limit.
  public init(of budget: Budget? = nil, bytes: Int = 0) {
    (self.budget, self.bytes) = (budget, bytes)
    if bytes > 0 { budget?.add(bytes) }
  }

  deinit { if bytes > 0 { budget?.add(-bytes) } }

  /// Accounts for memory that is in use already, even if that overdraws the budget.
  public mutating func resize(to new: Int) {
    guard new != bytes else { return }
    budget?.add(new - bytes)
    bytes = new
  }

  /// Resizes the permit unless it would grow beyond what the budget has left.
  public mutating func tryResize(to new: Int) -> Bool {
    let old = bytes
    resize(to: new)
    guard new > old, let budget, budget.available < 0 else { return true }
    resize(to: old)
    return false
  }
}

/// A permit that travels with a message between threads. It returns its bytes when the last copy
/// of the message is gone.
public final class SharedPermit: Sendable {
  private let permit: Permit

  public init(of budget: Budget?, bytes: Int) { permit = Permit(of: budget, bytes: bytes) }
}
