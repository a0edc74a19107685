import ApusBase
public import ApusConfiguration
public import RaftActor
public import StoreActor

extension InitialIdentities {
  /// The members as the log describes them.
  public var records: [MemberRecord] {
    members.map {
      MemberRecord(id: $0.id, peerURLs: $0.peerURLs.map(\.description), name: $0.name)
    }
  }

  /// The first entries of the log, the same on every member: who belongs to the cluster.
  public var entries: [Entry] {
    records.enumerated().map { position, record in
      let change = ConfChange(
        kind: .addNode, nodeID: record.id, context: MemberContext(record: record).encoded())
      return Entry(
        term: 1, index: LogIndex(position + 1), kind: .configurationChange,
        data: change.encoded())
    }
  }
}
