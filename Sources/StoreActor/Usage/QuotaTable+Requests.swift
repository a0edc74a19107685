// What a write asks of the quotas, before it is proposed.

public import ApusBase
public import ApusUsage
public import EtcdAPI
import FoundationEssentials

/// Charges by the position of their quota in a ``QuotaTable``.
struct QuotaCharges {
  /// Sorted by position.
  private(set) var entries: [(position: Int, charge: QuotaCharge)] = []

  mutating func merge(_ charge: QuotaCharge, at position: Int, by combine: (Int, Int) -> Int) {
    let slot = entries.indices.partitionPoint { entries[$0].position < position }
    if slot < entries.count, entries[slot].position == position {
      entries[slot].charge = entries[slot].charge.combined(with: charge, by: combine)
    } else {
      entries.insert((position, charge), at: slot)
    }
  }

  mutating func merge(_ other: QuotaCharges, by combine: (Int, Int) -> Int) {
    for (position, charge) in other.entries { merge(charge, at: position, by: combine) }
  }
}

/// What a request asks of one quota. See ``QuotaBalance/decide(_:net:inFlight:)``.
public struct QuotaClaim {
  public let account: QuotaAccount
  public let charge: QuotaCharge
  public var net: QuotaCharge?
}

extension QuotaTable {
  public func claims(ofLeaseFor user: AuthName, _ auth: AuthState) -> [QuotaClaim] {
    var charge = QuotaCharge()
    charge.leases = 1
    return positions(overlapping: auth.tenant(user)?.rights.write ?? KeyIntervals())
      .map { accounts[$0] }.filter { $0.balance.limits.leases != nil }
      .map { QuotaClaim(account: $0, charge: charge) }
  }

  /// The most that a write adds under each quota, whichever branches it takes. Inner quotas come
  /// before those that enclose them.
  ///
  /// - Parameter sizes: the lengths of current values. Other keys are taken to be new.
  public func claims(of write: Txn, sizes: [Bytes: Int]) -> [QuotaClaim] {
    var net = QuotaCharges()
    if !sizes.isEmpty {
      for branch in [write.success, write.failure] { net.merge(netSum(of: branch, sizes), by: max) }
    }
    return largerBranch(of: write, sizes).entries.reversed().map { position, charge in
      QuotaClaim(
        account: accounts[position], charge: charge,
        net: net.entries.first { $0.position == position }?.charge)
    }
  }

  /// Subtracts the single keys that a branch deletes or shrinks, which it is certain to free.
  private func netSum(of branch: [Txn.Operation], _ sizes: [Bytes: Int]) -> QuotaCharges {
    var freed: [Bytes: QuotaCharge] = [:]
    for operation in branch {
      guard let key = operation.singleKey, let old = sizes[key] else { continue }
      var remaining: Int?
      if case .put(let put) = operation { remaining = put.ignoreValue ? old : put.value.count }
      // An operation frees what its reverse would add.
      freed[key] = QuotaCharge(keyBytes: key.count, valueBytes: old, replacing: remaining)
    }
    var net = sum(of: branch, sizes)
    for (key, charge) in freed {
      for position in positions(covering: key) {
        net.merge(QuotaCharge(), at: position, by: +)
        net.merge(charge, at: position) { max(0, $0 - $1) }
      }
    }
    return net
  }

  private func largerBranch(of txn: Txn, _ sizes: [Bytes: Int]) -> QuotaCharges {
    var larger = sum(of: txn.success, sizes)
    larger.merge(sum(of: txn.failure, sizes), by: max)
    return larger
  }

  private func sum(of operations: [Txn.Operation], _ sizes: [Bytes: Int]) -> QuotaCharges {
    var sum = QuotaCharges()
    for operation in operations {
      switch operation {
      case .put(let put):
        let key = put.key
        let old = sizes[key]
        let charge = QuotaCharge(
          keyBytes: key.count, valueBytes: put.ignoreValue ? old ?? 0 : put.value.count,
          replacing: old)
        for position in positions(covering: key) { sum.merge(charge, at: position, by: +) }
      case .txn(let nested): sum.merge(largerBranch(of: nested, sizes), by: +)
      case .range, .deleteRange, .empty: break
      }
    }
    return sum
  }

  public func addsLeaseLimit(_ write: Txn) -> Bool {
    write.puts.contains { put in
      put.key.definesQuota && QuotaLimits(value: put.value)?.leases != nil
        && self[Bytes(put.key.dropFirst(QuotaLimits.keyPrefix.count))]?.balance.limits.leases == nil
    }
  }

  /// Only root changes quotas, whatever permissions others have on these keys.
  public func checkDefinitions(in write: Txn, by caller: AuthCaller, _ auth: AuthState)
    throws(EtcdError)
  {
    let puts = write.puts.filter { $0.key.definesQuota }
    let deletesOne = write.containsOperation { operation in
      guard case .deleteRange(let request) = operation else { return false }
      let range = KeyRange(request)
      return accounts.contains { range.contains(QuotaLimits.keyPrefix + $0.prefix) }
    }
    if deletesOne || !puts.isEmpty { try auth.checkAdmin(caller) }
    guard puts.allSatisfy({ QuotaLimits(value: $0.value) != nil }) else {
      throw EtcdError(
        .invalidArgument,
        "apus: the keys under \(GoText.quote(QuotaLimits.keyPrefix)) define quotas, and this "
          + "value is not a quota: use apusctl quota set")
    }
  }
}

extension Txn {
  /// A put or a deletion, so that quotas need to know only one kind of write.
  public init(only operation: Operation) { self.init(success: [operation]) }

  /// Searches both branches, and those of nested transactions.
  public func containsOperation(where matches: (Operation) -> Bool) -> Bool {
    func search(_ operations: [Operation]) -> Bool {
      operations.contains { operation in
        guard case .txn(let nested) = operation else { return matches(operation) }
        return nested.containsOperation(where: matches)
      }
    }
    return search(success) || search(failure)
  }

  public var puts: [PutOperation] {
    var puts: [PutOperation] = []
    _ = containsOperation { operation in
      if case .put(let put) = operation { puts.append(put) }
      return false
    }
    return puts
  }

  /// The keys whose current sizes decide what the transaction adds.
  public var sizedKeys: [Bytes] {
    var keys: [Bytes] = []
    _ = containsOperation { operation in
      if let key = operation.singleKey { keys.append(key) }
      return false
    }
    return keys
  }

  public var mayChangeQuotas: Bool {
    success.contains { $0.mayChangeQuotas } || failure.contains { $0.mayChangeQuotas }
  }

  /// Whether it has puts, and all of them define quotas.
  public var onlySetsQuotas: Bool {
    mayChangeQuotas && !puts.isEmpty && puts.allSatisfy(\.key.definesQuota)
  }
}

extension Txn.Operation {
  /// The key of a put, or of a deletion that has no range.
  fileprivate var singleKey: Bytes? {
    switch self {
    case .put(let put): put.key
    case .deleteRange(let request): request.rangeEnd.isEmpty ? Bytes(request.key) : nil
    case .txn, .range, .empty: nil
    }
  }

  public var mayChangeQuotas: Bool {
    switch self {
    case .put(let put): put.withKey { $0.definesQuota }
    case .deleteRange(let request):
      request.key.starts(with: QuotaLimits.keyPrefix)
        || !request.rangeEnd.isEmpty && KeyRange(request).contains(QuotaLimits.keyPrefix)
    case .txn(let nested): nested.mayChangeQuotas
    case .range, .empty: false
    }
  }
}

/// The response to ``StoreRead/Kind/valueSizes(_:)``: one field for each key, -1 if it is absent.
public enum ValueSizes {
  static func encode(_ sizes: [Int?]) -> Bytes {
    var writer = ProtobufWriter()
    for size in sizes { writer.field(1, always: UInt64(truncatingIfNeeded: size ?? -1)) }
    return writer.bytes
  }

  public static func decode(_ message: Bytes, of keys: [Bytes]) -> [Bytes: Int] {
    message.withUnsafeBytes { message in
      var (reader, sizes) = (ProtobufReader(message), [Bytes: Int]())
      for key in keys {
        if let size = try? reader.next()?.int64(), size >= 0 { sizes[key] = Int(size) }
      }
      return sizes
    }
  }
}
