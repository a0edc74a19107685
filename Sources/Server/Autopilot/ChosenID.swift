public import ApusBase

/// The IDs that members choose for themselves, and the IDs of the clusters that they found.
///
/// A member's ID is random, so every new disk is a new voter. The ID also says whether its owner is
/// to be promoted. That needs no new kind of Raft entry, and every future leader can read it, even
/// from a snapshot that etcd has sent.
public enum ChosenID {
  /// The mark avoids the low 16 bits, from which etcd derives request IDs, and the first digits,
  /// by which people tell IDs apart. One ID in 2^24 from `member add` has it by chance.
  private static let markMask: UInt64 = 0x0000_0fff_fff0_0000
  private static let voterMark: UInt64 = 0x0000_0a07_0a00_0000
  private static let learnerMark: UInt64 = 0x0000_01ea_1ea0_0000

  static func member(asksForVote: Bool, using generator: inout SeededGenerator) -> MemberID {
    generator.next() & ~markMask | (asksForVote ? voterMark : learnerMark)
  }

  public static func asksForVote(_ id: MemberID) -> Bool { id & markMask == voterMark }

  /// A hash of everything that the first entries of the Raft log hold. So a member list shows
  /// whether it still is the first one, from which a late founder can write the same entries.
  ///
  /// - Parameter founders: ascending by ID.
  public static func cluster(founders: [ClusterView.Member]) -> ClusterID {
    let words = founders.flatMap { founder in
      [founder.id]
        + ([founder.name] + founder.peerURLs).map { UInt64(CRC32C.extend(0, Bytes($0.utf8))) }
    }
    return words.reduce(0) { hash, word in
      var mixer = SeededGenerator(seed: hash ^ word)
      return mixer.next()
    }
  }
}
