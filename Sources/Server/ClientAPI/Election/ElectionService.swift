import EtcdAPI

/// etcd's Election service.
struct ElectionService {
  let calls: ConcurrencyCalls

  func campaign(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try V3electionpb_CampaignRequest(copying: message)
    let machine = AcquireMachine(
      name: request.name, lease: request.lease, purpose: .candidacy(value: request.value))
    try calls.start(call, machine)
  }

  func proclaim(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try V3electionpb_ProclaimRequest(copying: message)
    try calls.start(call, BriefMachine(.proclaim(request)))
  }

  func resign(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try V3electionpb_ResignRequest(copying: message)
    try calls.start(call, BriefMachine(.resign(request)))
  }

  func leader(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try V3electionpb_LeaderRequest(copying: message)
    guard call.pipeline.admission.admits(call, message, weight: AnswerWeight.value) else { return }
    try calls.start(call, BriefMachine(.leader(name: request.name)))
  }

  func observe(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try V3electionpb_LeaderRequest(copying: message)
    try calls.start(call, ObserveMachine(name: request.name))
  }
}
