// A live copy as a provider of swift-configuration.
//
// It follows the documentation of `ConfigProvider`: a lookup reads memory, a fetch asks the source,
// a snapshot never changes, and a watch begins with the current value and ends when its task is
// cancelled.

#if Configuration
  public import Configuration
  public import ServiceLifecycle
  import Synchronization

  /// Provides the keys under a prefix as settings, which change while this service runs.
  ///
  /// With the prefix `shop/`, the setting `http.port` is the key `shop/http/port`. Values are text,
  /// and commas separate the elements of an array. Bytes are stored as they are, but in base64 if
  /// they are elements of an array.
  ///
  /// A snapshot holds one revision, so read related settings from the same snapshot. During an
  /// outage, the provider keeps the last values.
  public final class EtcdProvider: Service {
    private struct Watcher {
      /// The only key that concerns the watcher; nil for all.
      let key: String?
      let continuation: AsyncStream<EtcdSnapshot>.Continuation
    }

    private struct State {
      var snapshot: EtcdSnapshot
      var watchers: [Int: Watcher] = [:]
      var lastWatcherID = 0
    }

    private let client: EtcdClient
    private let state: Mutex<State>

    /// Reads the current settings.
    ///
    /// - Parameter secretsSpecifier: Selects, by their keys in the store, the values that logs of
    ///   accesses must not show.
    /// - Throws: The error of that read, which has the client's request timeout.
    public init(
      client: EtcdClient, prefix: String,
      secretsSpecifier: SecretsSpecifier<String, EtcdClient.Bytes> = .none
    ) async throws(EtcdClientError) {
      self.client = client
      let copy = EtcdClient.LiveCopy.State(try await client.get(.prefix(prefix)))
      state = Mutex(
        State(snapshot: EtcdSnapshot(prefix: prefix, secrets: secretsSpecifier, copy: copy)))
    }

    /// Follows the store until a graceful shutdown or a cancellation.
    public func run() async throws {
      try await client.repeatUntilShutdown { [self] in
        let (prefix, known) = (current.prefix, current.copy)
        let copies = EtcdClient.LiveCopy(client: client, keys: .prefix(prefix), known: known)
        for try await copy in copies { publish(copy) }
      }
    }

    private var current: EtcdSnapshot { state.withLock { $0.snapshot } }

    private func publish(_ copy: EtcdClient.LiveCopy.State) {
      state.withLock { state in
        let previous = state.snapshot.copy
        state.snapshot.copy = copy
        for watcher in state.watchers.values {
          if let key = watcher.key, previous[key]?.value == copy[key]?.value { continue }
          watcher.continuation.yield(state.snapshot)
        }
      }
    }

    /// Starts a stream with the current snapshot. One lock covers this and `publish`, so that no
    /// change is missed or overtaken. A slow reader skips to the newest snapshot.
    private func addWatcher(of key: String?) -> (id: Int, snapshots: AsyncStream<EtcdSnapshot>) {
      let (stream, continuation) = AsyncStream.makeStream(
        of: EtcdSnapshot.self, bufferingPolicy: .bufferingNewest(1))
      return state.withLock { state in
        state.lastWatcherID += 1
        state.watchers[state.lastWatcherID] = Watcher(key: key, continuation: continuation)
        continuation.yield(state.snapshot)
        return (state.lastWatcherID, stream)
      }
    }

    private func removeWatcher(_ id: Int) {
      state.withLock { $0.watchers.removeValue(forKey: id) }?.continuation.finish()
    }
  }

  extension EtcdProvider: ConfigProvider {
    /// The provider's name in logs of accesses.
    public var providerName: String { current.providerName }

    /// Returns a setting from the copy.
    public func value(forKey key: AbsoluteConfigKey, type: ConfigType) throws -> LookupResult {
      try current.value(forKey: key, type: type)
    }

    /// Reads a setting from the cluster. The copy stays as it is, because one newer key in it could
    /// be half of a transaction.
    public func fetchValue(
      forKey key: AbsoluteConfigKey, type: ConfigType
    ) async throws -> LookupResult {
      let storeKey = current.storeKey(of: key)
      let value = try await client.get(storeKey)?.value
      return try current.result(for: storeKey, value, as: type)
    }

    /// Passes the current value of a setting to the handler, and then its changes.
    public func watchValue<Return: ~Copyable>(
      forKey key: AbsoluteConfigKey, type: ConfigType,
      updatesHandler: (ConfigUpdatesAsyncSequence<Result<LookupResult, any Error>, Never>)
        async throws -> Return
    ) async throws -> Return {
      let (id, snapshots) = addWatcher(of: current.storeKey(of: key))
      defer { removeWatcher(id) }
      let values = snapshots.map { snapshot in
        Result { try snapshot.value(forKey: key, type: type) }
      }
      return try await updatesHandler(ConfigUpdatesAsyncSequence(values))
    }

    /// Returns all settings as they were at one revision.
    public func snapshot() -> any ConfigSnapshot { current }

    /// Passes the current snapshot to the handler, and then newer ones.
    public func watchSnapshot<Return: ~Copyable>(
      updatesHandler: (ConfigUpdatesAsyncSequence<any ConfigSnapshot, Never>) async throws -> Return
    ) async throws -> Return {
      let (id, snapshots) = addWatcher(of: nil)
      defer { removeWatcher(id) }
      return try await updatesHandler(
        ConfigUpdatesAsyncSequence(snapshots.map { $0 as any ConfigSnapshot }))
    }
  }
#endif
