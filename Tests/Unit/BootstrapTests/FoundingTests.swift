import ApusBase
import RaftActor
import StoreActor
import Testing

@testable import ApusBootstrap
@testable import ApusIntegrity

/// Member 1 as a founder in one phase, and a peer. `all` has every combination.
private struct Case {
  enum Origin: CaseIterable { case same, other, unreported }

  let phase: Founding.Phase
  let listing: Listing
  let origin: Origin
  let isRestored: Bool

  static var all: [Case] {
    Founding.Phase.allCases.flatMap { phase in
      Listing.allCases.flatMap { listing in
        Origin.allCases.flatMap { origin in
          [false, true].map { Case(phase: phase, listing: listing, origin: origin, isRestored: $0) }
        }
      }
    }
  }

  var founding: Founding {
    let hash = KeyValueHash(hash: 0, revision: isRestored ? 9 : 1, compactRevision: 0)
    var founding = Founding(
      of: 1, with: FoundingData(hash: hash, hasLeases: false, fingerprint: 7),
      HardState(term: 2, vote: phase == .campaigned ? 1 : 0))
    if phase == .metLeader { founding.foundLeader() }
    if phase == .announced { founding.announce() }
    return founding
  }

  var peer: PeerState {
    let urls: [Listing: [String]] = [.regular: ["a", "b"], .provisional: ["a", "b", "b"]]
    let origins: [Origin: String] = [.same: "7", .other: "8"]
    return PeerState(
      url: "http://m2", cluster: 9,
      members: [MemberRecord(id: 1, peerURLs: [], clientURLs: urls[listing] ?? [])],
      origin: origins[origin], history: nil)
  }

  /// Whether this run, or the one that wrote the WAL, may have caused the listing.
  var isListingExplained: Bool {
    switch listing {
    case .absent: true
    case .provisional: phase != .unused
    case .regular: phase == .metLeader || phase == .announced
    }
  }
}

@Suite struct FoundingTests {
  @Test func aPeerIsKinUnlessItHasOtherDataOrHasSeenAnEarlierRun() {
    for given in Case.all {
      #expect(given.founding.phase == given.phase)
      let isKin = given.isListingExplained && given.origin != .other
      let standing = given.founding.standing(of: given.peer, hash: nil)
      #expect(standing == (isKin ? .kin : .stranger), "\(given)")
    }
  }

  @Test func aHashIsAskedForOnlyIfNothingElseDecides() {
    for given in Case.all {
      let isOpen = given.origin == .unreported && given.isListingExplained
      let needsHash = given.founding.needsHash(of: given.peer)
      #expect(needsHash == (isOpen && given.phase != .announced), "\(given)")
      if needsHash { #expect(given.founding.standing(of: given.peer, hash: .behind) == .stranger) }
    }
  }

  @Test(arguments: [false, true])
  func aFounderIgnoresAStrangerOnlyIfThatIsMutualAndItHasAQuorum(canServe: Bool) {
    for given in Case.all {
      let mayIgnore = canServe && given.origin == .other
      let expected: Founding.Verdict =
        switch (given.isListingExplained, mayIgnore) {
        case _ where given.phase == .announced: .ignore
        case (true, true): .ignore
        case (true, false): .hasOtherData
        case (false, true): given.isRestored ? .ignore : .hasRunBefore
        case (false, false): .hasRunBefore
        }
      #expect(given.founding.verdict(on: given.peer, canServe: canServe) == expected, "\(given)")
    }
  }

  @Test func anAnnouncedFounderStaysSoWhenItFindsALeader() {
    var founding = Case(phase: .announced, listing: .absent, origin: .same, isRestored: false)
      .founding
    founding.foundLeader()
    #expect(founding.phase == .announced)
  }
}
