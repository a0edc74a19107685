import ApusBase
import ApusClientAPI
import ApusHTTP
import ApusScheduling
import StoreActor

// Writes that wait for a reservation of memory before they are sent, as HTTP/2 makes large ones do.

/// A write whose length has been announced to a member.
struct Upload {
  let call: SimulatedCall
  /// More than the request really has, so that a few uploads use up any budget.
  let bytes: Int
  var isGranted = false
}

extension MemberWorld {
  func announce(_ call: SimulatedCall, _ path: String, to node: MemberNode) {
    guard let budget = node.actors?.store.settings.memory.uploads else { return }
    let bytes = draw(1...budget.limit)
    call.isUnsent = true
    node.uploads.append(Upload(call: call, bytes: bytes))
    reach(call, path, at: node) { server, rpc in server.announce(bytes: bytes, on: rpc) }
  }

  /// Lets the clients with a new reservation send, and checks that only open calls have one.
  func continueUploads(at node: MemberNode) throws(Violation) {
    node.uploads.removeAll { $0.call.rpc?.isFinished == true }
    for (index, upload) in node.uploads.enumerated()
    where !upload.isGranted && upload.call.rpc?.hasReservation == true {
      node.uploads[index].isGranted = true
      // Some clients send so slowly that they run out of time.
      let transfer = delay(chance(1, of: 10) ? 2_000_000 : 5_000)
      queue.add(.uploaded(upload.call), at: now + transfer)
    }
    guard let budget = node.actors?.store.settings.memory.uploads else { return }
    let granted = node.uploads.filter(\.isGranted).map { $0.bytes + Limits.callOverheadBytes }
    try require(
      budget.used <= granted.reduce(0, +), .budgets,
      "\(node.id) keeps memory reserved for a call that has ended")
    // An upload is granted while any of the budget is left, so one can overdraw it. So can small ones.
    let small = granted.filter { $0 <= Limits.firstWindowBytesMin && $0 <= budget.limit / 128 }
    try require(
      budget.used < budget.limit + (granted.max() ?? 0) + small.reduce(0, +), .budgets,
      "\(node.id) has reserved \(budget.used) bytes, and may reserve \(budget.limit)")
  }

  func finishUpload(of call: SimulatedCall) {
    guard call.isOpen, case .write(let command, _, let body) = call.purpose else { return }
    trace.note(now, "client \(call.client) has sent its large request")
    call.isUnsent = false
    send(call, Workload.path(of: command), body, to: call.node)
    collect(call.node)
  }
}
