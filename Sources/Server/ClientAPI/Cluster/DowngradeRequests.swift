import ApusBase
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// Validates, begins and cancels downgrades. The leader then lowers the cluster version, and each
/// member writes the files that the older etcd needs.
struct DowngradeRequests {
  let pipeline: RequestPipeline

  func downgrade(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_DowngradeRequest(copying: message)
    switch request.action {
    case .cancel: pipeline.reads.catchUp(for: call) { try cancel(call) }
    case .validate, .enable: try validate(call, request.version, enables: request.action == .enable)
    case .UNRECOGNIZED: throw EtcdError.methodUnknown
    }
  }

  private func cancel(_ call: Call) throws {
    guard pipeline.member.storeStatus.membership.downgrade?.isEnabled == true else {
      // Which etcd 3.7 does not call an error either.
      pipeline.member.log.warn(
        "failed to cancel downgrade", ("error", "etcdserver: no inflight downgrade job"))
      return reply(call)
    }
    // A request without fields: not enabled.
    try propose([], for: call)
  }

  private func propose(_ request: Bytes, for call: Call) throws {
    try pipeline.writes.propose(.downgradeInfoSet, request) { outcome in
      if case .failure(let error) = outcome { return call.fail(error) }
      reply(call)
    }
  }

  private func reply(_ call: Call) {
    call.reply(
      Etcdserverpb_DowngradeResponse.with {
        $0.header = pipeline.member.header()
        $0.version = clusterMinorVersion ?? ""
      })
  }

  /// Checks in etcd's order.
  private func validate(_ call: Call, _ text: String, enables: Bool) throws(EtcdError) {
    guard let target = DowngradeTarget(text) else { throw .downgradeVersionMalformed }
    guard clusterMinorVersion != nil else { throw .clusterVersionUnknown }
    pipeline.reads.catchUp(for: call) {
      let membership = pipeline.member.storeStatus.membership
      guard target.isOneMinorBelow(membership.release) else {
        throw EtcdError.downgradeVersionInvalid
      }
      guard membership.downgrade?.isEnabled != true else { throw EtcdError.downgradeInProgress }
      guard membership.release > .oldestWayBack else { throw EtcdError.downgradeVersionInvalid }
      guard enables else { return reply(call) }
      let request = Membershippb_DowngradeInfoSetRequest.with {
        ($0.enabled, $0.ver) = (true, target.description)
      }
      try propose(try request.serializedBytes(), for: call)
    }
  }

  /// `3.7`.
  private var clusterMinorVersion: String? {
    pipeline.member.storeStatus.membership.clusterVersion.flatMap(Release.init)?.minorText
  }
}

/// The version that a downgrade names: `X.Y`, or a whole semantic version.
struct DowngradeTarget: Equatable, CustomStringConvertible {
  let major: UInt64
  let minor: UInt64

  init?(_ text: String) {
    let core = text.prefix { $0 != "-" && $0 != "+" }
    let parts = core.split(separator: ".", omittingEmptySubsequences: false)
    guard (2...3).contains(parts.count), parts.count == 3 || core.count == text.count else {
      return nil
    }
    let numbers = parts.compactMap { part in
      part.allSatisfy { ("0"..."9").contains($0) } ? UInt64(part) : nil
    }
    guard numbers.count == parts.count else { return nil }
    (major, minor) = (numbers[0], numbers[1])
  }

  var description: String { "\(major).\(minor).0" }

  func isOneMinorBelow(_ version: Release) -> Bool {
    Release(Int(clamping: major), Int(clamping: minor)).isOneMinorBelow(version)
  }
}
