import ApusBase
import EtcdClient

/// One side of a comparison, with the keys and the lease that are made for it.
struct ComparedCluster {
  let name: String
  private let access: LoadAccess
  private let isLeaderOnly: Bool
  private let client: EtcdClient
  private let prefix: String
  private let keySpace: Int
  private let lease: EtcdClient.Lease

  init(_ endpoints: String, _ server: ServerOptions, prefix: String, keySpace: Int) async throws {
    name = endpoints
    self.prefix = prefix
    self.keySpace = keySpace
    access = try server.access(to: endpoints)
    isLeaderOnly = server.targetLeader
    client = try access.client()
    do {
      guard try await client.count(.prefix(prefix)) == 0 else {
        throw LoadError(
          description:
            "there are keys under \(prefix.goQuoted): choose another --prefix")
      }
      lease = try await client.grantLease(ttl: .seconds(86_400))
    } catch {
      client.close()
      throw LoadError(description: "\(endpoints): \(error)")
    }
  }

  /// A store that has just been loaded is too orderly, so keys are changed at random afterwards.
  func fill() async throws {
    let filling = ComparedLoad(
      name: "filling", kind: .txn(puts: 100), connections: 4, streams: 8, isSequential: true,
      total: (keySpace + 99) / 100)
    for load in [filling, ComparedLoad(name: "aging", kind: .put, total: keySpace)] {
      let report = try await run(load, for: .seconds(86_400))
      if let error = report.errors.keys.min() {
        throw LoadError(description: "\(name): the keys could not be written: \(error)")
      }
    }
  }

  func run(_ load: ComparedLoad, for time: Duration) async throws -> Report {
    // Anew each time: a token may have expired, another member may lead.
    let plan = LoadPlan(
      target: try await access.open(leaderOnly: isLeaderOnly), connections: load.connections,
      streams: load.streams, workers: 1, rate: 0, warmUp: .zero,
      duration: time, total: load.total)
    let result = try await LoadRunner.run(workload(load), plan, progress: Progress(isShown: false))
    if result.wasInterrupted { throw LoadError(description: "interrupted") }
    return Report(command: load.title, result, generatorCPU: 0)
  }

  private func workload(_ load: ComparedLoad) -> Workload {
    var workload = Workload(
      kind: load.kind, keys: KeyShape(prefix: prefix, keyBytes: 32, space: keySpace),
      keySpace: keySpace, isSequential: load.isSequential, isSerializable: load.isSerializable,
      span: load.span, leaseBase: UInt64(bitPattern: lease.id))
    if case .leaseKeepAlive = load.kind { workload.keySpace = 1 }
    workload.setValue(byteCount: load.valueBytes)
    return workload
  }

  func cleanUp() async {
    defer { client.close() }
    do {
      try await client.delete(.prefix(prefix))
      try await client.revoke(lease)
    } catch {
      Progress(isShown: true).line("\(name): keys may be left under \(prefix.goQuoted): \(error)")
    }
  }
}
