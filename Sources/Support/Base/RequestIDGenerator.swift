/// Makes ids for proposals, read-index rounds, membership changes and leases.
///
/// Unique per member and start: 16 bits of the member id, 3 that name the part of the member which made
/// it, 37 bits of the start time, and a counter that runs over into the time's bits, which a clock that keeps
/// running has long passed.
public struct RequestIDGenerator: Sendable {
  /// The parts of a member that make ids of their own.
  public static let originsMax = 1 << originBits
  private static let originBits = 3
  private static let originShift = 48 - originBits

  private let prefix: UInt64
  private var suffix: UInt64

  /// - Parameters:
  ///   - startedAt: ``WallClock`` at the start of the process, which makes ids differ from those of the one before.
  ///   - origin: less than ``originsMax`` (precondition).
  public init(member: MemberID, startedAt: Duration, origin: Int = 0) {
    precondition(origin < Self.originsMax)
    prefix = member << 48 | UInt64(origin) << Self.originShift
    suffix = UInt64(clamping: startedAt.wholeMilliseconds) << 8
  }

  public mutating func next() -> UInt64 {
    suffix &+= 1
    return prefix | (suffix & (1 << Self.originShift - 1))
  }

  /// The `origin` of whoever made the id.
  public static func origin(of id: UInt64) -> Int { Int(id >> originShift) & (originsMax - 1) }

  /// An id for a lease the caller left unnamed: positive.
  public mutating func nextLeaseID() -> LeaseID {
    while true {
      let id = LeaseID(next() & UInt64(LeaseID.max))
      if id != 0 { return id }
    }
  }
}
