import ApusScheduling

/// The memory and the streams that one prefix's writes hold while they wait for its write rate.
///
/// They may wait for minutes. So all tenants together get a quarter of the memory for requests,
/// and each holds no more of that, or of a connection's streams, than it leaves for others.
final class TenantShare {
  /// One waiting write. Its resources are returned when it is destroyed.
  final class Place {
    let share: TenantShare
    private let connection: UInt64
    private let ofTenant: Permit

    init(for call: Call, in share: TenantShare) {
      let bytes = call.requestBytes + Limits.callOverheadBytes
      self.share = share
      connection = call.connectionID
      ofTenant = Permit(of: share.memory, bytes: bytes)
      share.streams[connection, default: 0] += 1
    }

    deinit {
      share.streams[connection] = share.streams[connection].flatMap { $0 > 1 ? $0 - 1 : nil }
    }
  }

  private let allTenants: Budget
  private let memory: Budget
  private var streams: [UInt64: Int] = [:]

  init(_ memory: Budget, within allTenants: Budget) {
    self.allTenants = allTenants
    self.memory = memory
  }

  var isUnused: Bool { streams.isEmpty }

  /// Small writes to quiet keys have a reserve, so that a flood does not lock them out.
  func hasRoom(for call: Call, isKeyBusy: Bool) -> Bool {
    let settings = call.pipeline.member.settings
    let parts = isKeyBusy || call.requestBytes > Limits.writeQuantum ? 1 : 2
    let memoryLeft = settings.memory.requests.limit / 4 - allTenants.used
    let held = streams[call.connectionID] ?? 0
    return settings.hasRoomInQueue(holding: memory.used / parts)
      && memory.used / parts < memoryLeft
      && held / parts < (settings.maxConcurrentStreams ?? .max) - held
  }
}
