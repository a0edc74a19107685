// What operators do with a cluster.

import EtcdAPI
public import FoundationEssentials

extension EtcdClient {
  /// The calls for status, compaction, backups and alarms.
  public var maintenance: Maintenance { Maintenance(client: self) }

  /// The calls for status, compaction, backups and alarms. See ``EtcdClient/maintenance``.
  ///
  /// Calls for one member take its client URL, such as one of ``Member/clientURLs``.
  public struct Maintenance: Sendable {
    fileprivate let client: EtcdClient

    /// Returns a member's status.
    public func status(of endpoint: String) async throws(EtcdClientError) -> Status {
      Status(try await client.status(endpoint: try Endpoint(endpoint)))
    }

    /// Discards the history before `revision`. Reads and watches of older revisions fail
    /// afterwards.
    public func compact(to revision: Int64) async throws(EtcdClientError) {
      var request = Etcdserverpb_CompactionRequest()
      request.revision = revision
      _ = try await client.compact(request)
    }

    /// Returns the free space in a member's database to the file system. This call has no timeout.
    /// An etcd member serves no requests meanwhile, so defragment one member at a time.
    public func defragment(_ endpoint: String) async throws(EtcdClientError) {
      _ = try await client.defragment(endpoint: try Endpoint(endpoint), timeout: .never)
    }

    /// Streams a backup of the whole store from one member.
    ///
    /// Write the chunks to a file in order. `etcdutl snapshot restore` and `apusutl snapshot
    /// restore` accept that file. The call needs no quorum, so a member that is cut off returns old
    /// data. A linearizable read at that member beforehand rules this out.
    public func snapshot(
      of endpoint: String? = nil
    ) throws(EtcdClientError) -> some AsyncSequence<Data, EtcdClientError> & Sendable {
      var target: Endpoint?
      if let endpoint { target = try Endpoint(endpoint) }
      return SnapshotPieces(responses: try client.snapshot(endpoint: target))
    }

    /// Returns the active alarms.
    public func alarms() async throws(EtcdClientError) -> [Alarm] {
      try await client.alarm(Etcdserverpb_AlarmRequest()).alarms.compactMap { Alarm($0) }
    }

    /// Disarms an alarm. Remove its cause first.
    public func disarm(_ alarm: Alarm) async throws(EtcdClientError) {
      var request = Etcdserverpb_AlarmRequest()
      request.action = .deactivate
      request.memberID = alarm.member
      request.alarm = alarm.kind == .noSpace ? .nospace : .corrupt
      _ = try await client.alarm(request)
    }

    /// Transfers leadership to `member`. `leader` is the client URL of the current leader.
    public func moveLeader(
      from leader: String, to member: Member.ID
    ) async throws(EtcdClientError) {
      _ = try await client.moveLeader(to: member, CallOptions(endpoint: try Endpoint(leader)))
    }
  }

  /// The status of a member.
  public struct Status: Hashable, Sendable {
    /// The member's ID.
    public let member: Member.ID
    /// The etcd version that the member reports.
    public let version: String
    /// The leader's ID, or nil if the member has no leader.
    public let leader: Member.ID?
    /// The member's current revision.
    public let revision: Int64
    /// The size of the database in bytes.
    public let fileBytes: Int64
    /// The bytes of the database that are in use. Defragmentation reclaims the rest.
    public let usedBytes: Int64
    /// Whether the member is a learner, which has no vote.
    public let isLearner: Bool
    /// The member's errors, such as active alarms.
    public let errors: [String]

    init(_ response: Etcdserverpb_StatusResponse) {
      member = response.header.memberID
      version = response.version
      leader = response.leader == 0 ? nil : response.leader
      revision = response.header.revision
      fileBytes = response.dbSize
      usedBytes = response.dbSizeInUse
      isLearner = response.isLearner
      errors = response.errors
    }
  }

  /// A condition that needs an operator's attention.
  public struct Alarm: Hashable, Sendable {
    /// The kinds of alarm.
    public enum Kind: Sendable {
      /// The store has reached its quota and refuses writes.
      case noSpace
      /// The member's data is corrupt, or differs from that of the other members.
      case corrupt
    }

    /// The member that raised the alarm.
    public let member: Member.ID
    /// The kind of alarm.
    public let kind: Kind

    init?(_ message: Etcdserverpb_AlarmMember) {
      switch message.alarm {
      case .nospace: kind = .noSpace
      case .corrupt: kind = .corrupt
      case .none, .UNRECOGNIZED: return nil
      }
      member = message.memberID
    }
  }
}

/// The contents of a snapshot stream's responses.
private struct SnapshotPieces: AsyncSequence, Sendable {
  typealias Failure = EtcdClientError

  let responses: ResponseStream<Etcdserverpb_SnapshotResponse>

  func makeAsyncIterator() -> Iterator { Iterator(responses: responses) }

  struct Iterator: AsyncIteratorProtocol {
    let responses: ResponseStream<Etcdserverpb_SnapshotResponse>

    mutating func next(isolation actor: isolated (any Actor)?) async throws(EtcdClientError)
      -> Data?
    {
      try await responses.next()?.blob
    }
  }
}
