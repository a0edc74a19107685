import EtcdAPI

/// etcd's Lock service.
struct LockService {
  let calls: ConcurrencyCalls

  func lock(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try V3lockpb_LockRequest(copying: message)
    let machine = AcquireMachine(name: request.name, lease: request.lease, purpose: .lock)
    try calls.start(call, machine)
  }

  func unlock(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try V3lockpb_UnlockRequest(copying: message)
    try calls.start(call, BriefMachine(.unlock(key: request.key)))
  }
}
