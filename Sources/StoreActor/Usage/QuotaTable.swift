public import ApusBase
public import ApusScheduling
public import ApusUsage
import Synchronization

/// One quota. The store counts its use, and the client servers read it.
public final class QuotaAccount: Sendable {
  public let prefix: Bytes
  private let state: Mutex<QuotaBalance>

  package init(prefix: Bytes, _ balance: QuotaBalance) {
    self.prefix = prefix
    state = Mutex(balance)
  }

  public var balance: QuotaBalance { state.withLock { $0 } }

  func change(_ body: (inout QuotaBalance) -> Void) { state.withLock { body(&$0) } }
}

/// All quotas, arranged to find those that cover a key in logarithmic time.
public struct QuotaTable: Sendable {
  /// Sorted by prefix.
  public let accounts: [QuotaAccount]
  /// For each account, the position of the nearest one that encloses it, or -1.
  private let parents: [Int]

  package init(_ unsorted: [QuotaAccount] = []) {
    let accounts = unsorted.sorted { $0.prefix.precedes($1.prefix) }
    var parents: [Int] = []
    for account in accounts {
      var parent = parents.count - 1
      while parent >= 0, !account.prefix.starts(with: accounts[parent].prefix) {
        parent = parents[parent]
      }
      parents.append(parent)
    }
    (self.accounts, self.parents) = (accounts, parents)
  }

  public subscript(prefix: Bytes) -> QuotaAccount? {
    let position = position(from: prefix)
    return position < accounts.count && accounts[position].prefix == prefix
      ? accounts[position] : nil
  }

  /// The positions of the quotas that cover a key, innermost first. No quota covers a definition,
  /// so that a quota on all keys can still be raised.
  func positions(covering key: Bytes) -> [Int] {
    key.definesQuota ? [] : positions(ofPrefixesOf: key)
  }

  /// The positions of the quotas that cover any of these keys, inner ones before those around them.
  /// The quota of all keys is always among them.
  func positions(overlapping keys: KeyIntervals) -> [Int] {
    var found = Set(positions(ofPrefixesOf: []))
    for interval in keys.intervals {
      found.formUnion(positions(ofPrefixesOf: interval.start))
      found.formUnion(
        position(from: interval.start)..<(interval.end.map(position) ?? accounts.count))
    }
    return found.sorted(by: >)
  }

  private func position(from key: Bytes) -> Int {
    accounts.indices.partitionPoint { accounts[$0].prefix.precedes(key) }
  }

  private func positions(ofPrefixesOf key: Bytes) -> [Int] {
    // Every prefix of the key is also a prefix of the last one that does not sort after the key.
    var position = accounts.indices.partitionPoint { !key.precedes(accounts[$0].prefix) } - 1
    var found: [Int] = []
    while position >= 0 {
      if key.starts(with: accounts[position].prefix) { found.append(position) }
      position = parents[position]
    }
    return found
  }
}

/// What the client servers of a member count together for the writes that wait for one rate.
public final class TenantAccount: Sendable {
  public let waiting: Budget
  private let bytesSinceShutdown = Mutex(0)

  init(within allTenants: Budget) { waiting = Budget(within: allTenants) }

  /// Counts a write that is released during a shutdown, unless it would exceed the limit.
  public func releaseAtShutdown(_ bytes: Int, limit: Int) -> Bool {
    bytesSinceShutdown.withLock { total in
      guard total + bytes <= limit else { return false }
      total += bytes
      return true
    }
  }
}

/// The store's ``QuotaTable``, for other threads.
public final class SharedQuotas: Sendable {
  private let current = Mutex(QuotaTable())
  private let hasAny = Atomic(false)
  /// The memory of the writes that wait for a write rate, at all client servers of the member.
  public let waiting = Budget()
  private let tenants = Mutex<[Bytes: TenantAccount]>([:])

  public init() {}

  public func tenant(_ prefix: Bytes) -> TenantAccount {
    tenants.withLock { tenants in
      let tenant = tenants[prefix] ?? TenantAccount(within: waiting)
      tenants[prefix] = tenant
      return tenant
    }
  }

  public var isEmpty: Bool { !hasAny.load(ordering: .acquiring) }

  public package(set) var table: QuotaTable {
    get { current.withLock { $0 } }
    set {
      current.withLock { $0 = newValue }
      tenants.withLock { tenants in tenants = tenants.filter { newValue[$0.key] != nil } }
      hasAny.store(!newValue.accounts.isEmpty, ordering: .releasing)
    }
  }

  public func rows(leases: LeaseOwners, _ auth: AuthState, now: Instant) -> [UsageRow] {
    let table = table
    guard !table.accounts.isEmpty else { return [] }
    return zip(table.accounts, leases.counts(under: table, auth)).map { account, leaseCount in
      let balance = account.balance
      var row = UsageRow(name: account.prefix, isPrefix: true, figures: balance.use(now: now))
      row.figures.leases = leaseCount
      row.limits = balance.limits
      return row
    }
  }

  /// See ``QuotaBalance/resetRate(now:)``.
  public func resetRates(now: Instant) {
    for account in table.accounts { account.change { $0.resetRate(now: now) } }
  }
}
