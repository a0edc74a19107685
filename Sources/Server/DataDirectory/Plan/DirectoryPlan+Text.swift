import ApusConfiguration

extension DataDirectory {
  /// What a start does before it replays the WAL, for an operator. Nil if it refuses.
  public func stepsOfStart(keepsWayBack: Bool) -> [String]? {
    let start = DirectoryPlan(
      survey, .start(isForced: false, keepsWayBack: keepsWayBack, mayRebuild: true))
    guard !start.isRefused else { return nil }
    return start.steps.compactMap { step -> String? in
      switch step {
      case .setStoreAside: "sets \(layout.store) aside"
      case .setDamagedStoreAside: "sets the damaged store aside"
      case .importDatabase: "builds the store from \(layout.etcdStore)"
      case .recordDatabase: "keeps \(layout.etcdStore) for etcd"
      case .removeDatabase(nil): "sets \(layout.etcdStore) aside"
      case .removeDatabase(let proof?): "deletes \(layout.etcdStore), because \(proof)"
      case .installReceived(let index, _): "installs \(layout.receivedSnapshot(index))"
      default: nil
      }
    }
  }
}
