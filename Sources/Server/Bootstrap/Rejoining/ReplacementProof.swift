import ApusAutopilot
import ApusBase
import ApusDataDirectory
import ApusIntegrity
import RaftActor

/// Whether one round of responses allows a member to give up its files.
struct ReplacementProof {
  /// Why the member must keep its files. Nil if it need not, or if the ``Applicant`` waits for
  /// another reason anyway.
  private(set) var obstacle: Obstacle?
  /// A member that has the data in these files.
  private(set) var witness: HistoryReport?
  /// The owner of the files, if the witness has removed it.
  private(set) var removedOwner: MemberID?

  /// - Parameter applicant: as it has reported itself.
  init(
    _ copy: DataCopy, _ decision: Applicant.Decision, applicant: ApplicantReport,
    responses: [String: Report], peers: [PeerState]
  ) {
    guard copy.holdsWrites else { return }
    // The leader answers for the cluster. After the admission, so does any member that has applied it.
    let place = decision.admission?.id
    let candidates = responses.sorted { $0.key < $1.key }.compactMap(\.value.member).filter {
      member in
      place.map { member.view[id: $0] != nil } ?? member.pilot.map { $0.id == $0.leader } ?? false
    }
    let reports = candidates.compactMap { member in
      peers.compactMap(\.history).first {
        $0.id == member.pilot?.id && $0.cluster == member.view.cluster
      }
      .map {
        (view: member.view, history: $0, coverage: copy.coverage(by: $0.lineage, of: $0.cluster))
      }
    }
    guard let best = reports.min(by: { $0.coverage < $1.coverage }) else {
      // With `member add`, an operator has decided. That is the only way to join an etcd leader.
      let isAutomatic = place.map { $0 == applicant.id } ?? (applicant.cluster != nil)
      if isAutomatic { obstacle = .unproven }
      return
    }
    let belongsToOther = copy.owners.compactMap { best.view[id: $0] }.contains {
      $0.name != applicant.address.name && $0.peerURLs.sorted() != applicant.address.peerURLs
    }
    if reports.contains(where: { $0.coverage == .conflict }) {
      obstacle = .otherHistory
    } else if best.coverage == .behind || place == nil && !best.history.isIntact {
      obstacle = .unproven
    } else if belongsToOther {
      obstacle = .unusableData
    } else {
      // Where the coverage is unknown, the files are set aside, but never deleted.
      witness = best.history
      if best.coverage == .complete {
        removedOwner = best.view.removed.first(where: copy.owners.contains)
      }
    }
  }
}

extension Applicant.Decision {
  var admission: AutomaticStart.Admission? {
    switch self {
    case .wait: nil
    case .found(let view, let id): .init(view: view, id: id, isFounder: true)
    case .join(let view, let id): .init(view: view, id: id, isFounder: false)
    }
  }
}
