public import ApusBase
public import RaftActor

extension ConfChange {
  public static func adding(_ record: MemberRecord, isExtraLearner: Bool = false) -> ConfChange {
    ConfChange(
      kind: record.isLearner ? .addLearnerNode : .addNode, nodeID: record.id,
      context: MemberContext(record: record, isExtraLearner: isExtraLearner).encoded())
  }

  public static func promoting(_ learner: MemberID) -> ConfChange {
    let context = MemberContext(record: MemberRecord(id: learner, peerURLs: []), isPromote: true)
    return ConfChange(kind: .addNode, nodeID: learner, context: context.encoded())
  }
}
