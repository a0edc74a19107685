import ApusBase

/// Tells when a leader has to give way because its log stands still.
///
/// Its heartbeats do not wait for its disk, so nobody would depose it. But it applies nothing that it has not written: its
/// clients would wait, and new leases could not be renewed. That others commit meanwhile shows that they can do without it.
struct LogStall {
  private var durable: LogIndex = 0
  private var ticks = 0

  /// One heartbeat interval has passed.
  ///
  /// - Returns: who is to lead, once nothing has become durable here for `ticksMax` of them.
  mutating func tick(_ status: RaftCore.Status, ticksMax: Int) -> MemberID? {
    let isBehind =
      status.role == .leader && status.transferee == 0 && status.durable < status.commit
    ticks = isBehind && status.durable == durable ? ticks + 1 : 0
    durable = status.durable
    return ticks > ticksMax ? status.successor : nil
  }
}
