public import ApusBase
import ApusUsage

/// How many leases each user has granted. A lease has no key, so this is what ties it to a tenant.
public struct LeaseOwners: Equatable, Sendable {
  public private(set) var total = 0
  private var counts: [Bytes: Int] = [:]

  /// - Parameter owner: empty if the lease has none.
  /// - Returns: an equal name, whose storage all leases of the user share.
  mutating func add(_ owner: Bytes) -> Bytes {
    total += 1
    guard !owner.isEmpty else { return [] }
    counts[owner, default: 0] += 1
    return counts.index(forKey: owner).map { counts[$0].key } ?? owner
  }

  mutating func remove(_ owner: Bytes) {
    total -= 1
    if let count = counts[owner] { counts[owner] = count > 1 ? count - 1 : nil }
  }

  public func count(of user: Bytes) -> Int { counts[user] ?? 0 }

  /// The leases that count against each quota of the table.
  func counts(under quotas: QuotaTable, _ auth: AuthState) -> [Int] {
    var sums = quotas.accounts.map { _ in (leases: 0, lastOwner: -1) }
    var positionsOfRole: [AuthName: [Int]] = [:]
    for (owner, (name, count)) in counts.enumerated() {
      for role in auth.tenant(AuthName(name))?.record.roles ?? [] {
        guard let keys = auth.rightsOfRole[role]?.write else { continue }
        let positions = positionsOfRole[role] ?? quotas.positions(overlapping: keys)
        positionsOfRole[role] = positions
        for position in positions where sums[position].lastOwner != owner {
          sums[position] = (sums[position].leases + count, owner)
        }
      }
    }
    return zip(quotas.accounts, sums).map { $0.prefix.isEmpty ? total : $1.leases }
  }

  /// The users with most leases, and then one row for all other leases.
  func rows(limit: Int) -> [UsageReport.Leases] {
    let named = counts.sorted {
      $0.value != $1.value ? $0.value > $1.value : $0.key.precedes($1.key)
    }
    .prefix(limit).map { UsageReport.Leases(user: $0.key, count: $0.value) }
    let rest = named.reduce(total) { $0 - $1.count }
    return rest > 0 ? named + [UsageReport.Leases(user: [], count: rest)] : named
  }
}

extension AuthState {
  /// A tenant's leases count against the quota of each prefix in which it may write. The quota of all
  /// keys counts all leases.
  func tenant(_ name: AuthName) -> User? {
    guard isEnabled, let user = users[name], !user.rights.isRoot else { return nil }
    return user
  }

  public func tenants(of prefix: Bytes) -> [Bytes] {
    let range = KeyRange(prefix: prefix)
    return users.keys.filter { tenant($0)?.rights.write.overlaps(range) == true }.map(\.bytes)
  }
}
