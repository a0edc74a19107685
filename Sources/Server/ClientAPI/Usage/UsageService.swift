import ApusBase
import ApusUsage
import EtcdAPI
import StoreActor

/// The service `apuspb.Usage`, which etcd does not have.
extension Services {
  /// The request is parsed on the event loop, so it must be short.
  private static let usageRequestBytesMax = 16 << 10

  func serveUsage(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    guard message.count <= Self.usageRequestBytesMax else { throw EtcdError.requestTooLarge }
    let json = UsageMessage.decode(Bytes(message))
    if json?["view"]?.text == SlowRequest.view { return try reportSlowRequests(call, message) }
    guard let request = json.flatMap(UsageRequest.init(json:)) else {
      let views = (UsageRequest.View.allCases.map(\.rawValue) + [SlowRequest.view]).joined(
        separator: ", ")
      throw EtcdError(
        .invalidArgument,
        "apus: a usage request is a JSON object with a view (\(views)), a prefix in base64, and a "
          + "limit from 1 to \(UsageRequest.rowsMax)")
    }
    guard pipeline.admission.admits(call, message, weight: AnswerWeight.list) else { return }
    // A report should show the caller's last write, but it is also needed without a quorum.
    let catchesUp =
      [.space, .quotas].contains(request.view) && pipeline.member.leader != 0
      && !pipeline.member.isRefusingLearner
    try pipeline.reads.read(.usage(request), catchesUp ? .linearizable : .local, for: call)
  }

  /// It needs neither the store nor a quorum, because either may be what is slow.
  private func reportSlowRequests(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    try pipeline.callers.requireUser(call)
    guard pipeline.admission.admits(call, message, weight: AnswerWeight.list) else { return }
    let member = pipeline.member
    let requests = try member.slowCalls.report(
      for: pipeline.callers.caller(of: call), member.storeStatus.auth, now: member.now)
    call.reply(UsageMessage.encode(SlowRequest.report(requests)))
  }
}
