import ApusBase
import ApusCompatibility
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
    guard versions.isDowngrading else {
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
        $0.version = versions.version?.minorText ?? ""
      })
  }

  /// Checks in etcd's order.
  private func validate(_ call: Call, _ text: String, enables: Bool) throws(EtcdError) {
    guard let target = Release(text) ?? Release(text + ".0") else {
      throw .downgradeVersionMalformed
    }
    guard versions.version != nil else { throw .clusterVersionUnknown }
    pipeline.reads.catchUp(for: call) {
      let version = versions.version ?? .undecided
      guard target.isOneMinorBelow(version) else { throw EtcdError.downgradeVersionInvalid }
      guard !versions.isDowngrading else { throw EtcdError.downgradeInProgress }
      guard version > .oldestWayBack else { throw EtcdError.downgradeVersionInvalid }
      guard enables else { return reply(call) }
      let request = Membershippb_DowngradeInfoSetRequest.with {
        ($0.enabled, $0.ver) = (true, target.withoutPatch.description)
      }
      try propose(try request.serializedBytes(), for: call)
    }
  }

  private var versions: VersionState { pipeline.member.storeStatus.membership.versions }
}
