import ApusBase
import ApusDataDirectory
import RaftActor
import StoreActor
import Testing

@testable import ApusAutopilot
@testable import ApusBootstrap
@testable import ApusIntegrity

/// Member 3 has ten entries of term 2, and asks to come back as member 4. Member 1 leads.
private struct Round {
  var isAdmitted = false
  var leader: MemberID = 1
  var ownerName = "m3"
  var isOwnerRemoved = false
  /// The ID under which it is admitted. An operator's `member add` gives another one than it asks for.
  var place: MemberID = 4
  /// Nil if member 1 runs etcd, which reports no history.
  var lineage: Lineage? = Round.lineage(count: 10)
  var reporter = WALMetadata(nodeID: 1, clusterID: 7)
  var isIntact = true

  static func lineage(count: LogIndex, request: UInt8 = 1) -> Lineage {
    Lineage().following((1...count).map { Entry(term: 2, index: $0, data: [request]) })
  }

  var proof: ReplacementProof {
    let names: [MemberID: String?] = [
      1: "m1", 3: isOwnerRemoved ? nil : ownerName, place: isAdmitted ? "m3" : nil,
    ]
    let records = names.compactMap { id, name in
      name.map { MemberRecord(id: id, peerURLs: ["http://\($0)"], name: $0, isLearner: false) }
    }
    let view = ClusterView(
      cluster: 7, Membership(members: records, removed: isOwnerRemoved ? [3] : []))
    let pilot = PilotReport(
      id: 1, leader: leader, isAutomatic: true, isLeaving: false, priority: 1, canLead: true,
      listed: [], refusals: [:], delays: [:], hasSpace: true)
    var history = lineage.map {
      HistoryReport(owner: reporter, leader: leader, lineage: $0, sizeBytes: 0)
    }
    history?.isIntact = isIntact
    return ReplacementProof(
      DataCopy(
        store: Self.lineage(count: 10), storeOwner: WALMetadata(nodeID: 3, clusterID: 7),
        members: [], wal: nil, isWALWhole: false),
      isAdmitted ? .join(view, as: place) : .wait(.quorum),
      applicant: ApplicantReport(
        address: MemberAddress(name: "m3", peerURLs: ["http://m3"]), id: 4, isLeaving: false,
        founders: [], clusterToken: "", refusesToFound: true, cluster: 7),
      responses: [
        "http://m1": .member(MemberReport(view: view, pilot: history == nil ? nil : pilot))
      ],
      peers: [
        PeerState(url: "http://m1", cluster: 7, members: records, origin: nil, history: history)
      ])
  }
}

@Suite struct ReplacementProofTests {
  @Test(arguments: [false, true], [10, 11] as [LogIndex])
  func aWitnessThatHasEveryEntryIsProof(isAdmitted: Bool, count: LogIndex) {
    let proof = Round(isAdmitted: isAdmitted, lineage: Round.lineage(count: count)).proof
    #expect(proof.obstacle == nil && proof.witness?.id == 1 && proof.removedOwner == nil)
  }

  @Test(arguments: [false, true]) func noOtherWitnessIs(isAdmitted: Bool) {
    let rounds: [(Round, Obstacle)] = [
      (Round(lineage: Round.lineage(count: 9)), .unproven),
      (Round(lineage: Round.lineage(count: 10, request: 2)), .otherHistory),
      (Round(reporter: WALMetadata(nodeID: 2, clusterID: 7)), .unproven),
      (Round(reporter: WALMetadata(nodeID: 1, clusterID: 8)), .unproven),
      (Round(lineage: nil), .unproven),
      (Round(ownerName: "another"), .unusableData),
    ]
    for (number, (template, obstacle)) in rounds.enumerated() {
      var round = template
      round.isAdmitted = isAdmitted
      #expect(round.proof.obstacle == obstacle && round.proof.witness == nil, "round \(number)")
    }
  }

  @Test func onlyAnOperatorAdmitsAMemberWithoutAProof() {
    #expect(Round(isAdmitted: true, place: 4, lineage: nil).proof.obstacle == .unproven)
    #expect(Round(isAdmitted: true, place: 5, lineage: nil).proof.obstacle == nil)
  }

  @Test func beforeTheAdmissionOnlyAnIntactLeaderCounts() {
    for var round in [Round(leader: 2), Round(isIntact: false)] {
      #expect(round.proof.obstacle == .unproven)
      round.isAdmitted = true
      #expect(round.proof.obstacle == nil && round.proof.witness?.id == 1)
    }
  }

  @Test func anOwnerCountsAsRemovedOnlyIfTheWitnessHasItsEntries() {
    #expect(Round(isOwnerRemoved: true).proof.removedOwner == 3)
    let far = Round(isOwnerRemoved: true, lineage: Lineage(index: 99, term: 5)).proof
    #expect(far.witness != nil && far.removedOwner == nil)
  }
}
