import StoreActor
import Testing

@testable import ApusClientAPI
@testable import ApusMember

@Suite struct VersionTests {
  @Test func theClusterVersionOnlyRises() {
    #expect(Release(3, 6).isDue(after: Release(3, 5), downgrade: nil))
    #expect(!Release(3, 5).isDue(after: Release(3, 5), downgrade: nil))
    #expect(!Release(3, 4).isDue(after: Release(3, 5), downgrade: nil))
    let ended = DowngradeInfo(isEnabled: false, targetVersion: "")
    #expect(Release(3, 6).isDue(after: Release(3, 5), downgrade: ended))
  }

  @Test func aDowngradeLowersItByOneToItsTargetAndNothingRaisesIt() {
    let job = DowngradeInfo(isEnabled: true, targetVersion: "3.4.0")
    #expect(Release(3, 4).isDue(after: Release(3, 5), downgrade: job))
    #expect(!Release(3, 6).isDue(after: Release(3, 5), downgrade: job))
    #expect(!Release(3, 5).isDue(after: Release(3, 4), downgrade: job))
    #expect(!Release(3, 4).isDue(after: Release(3, 6), downgrade: job))
    #expect(!Release(3, 4).isDue(after: Release(3, 4), downgrade: job))
  }

  @Test func aDowngradeEndsWhenEverybodyIsOfTheOlderRelease() {
    let job = DowngradeInfo(isEnabled: true, targetVersion: "3.7.0")
    #expect(Release(3, 7).isEnd(of: job, for: [Release(3, 7, 1), Release(3, 7, 0)]))
    #expect(!Release(3, 7).isEnd(of: job, for: [Release(3, 7, 1), Release(3, 8, 0)]))
    #expect(!Release(3, 8).isEnd(of: job, for: [Release(3, 7, 1)]))
    let ended = DowngradeInfo(isEnabled: false, targetVersion: "3.7.0")
    #expect(!Release(3, 7).isEnd(of: ended, for: [Release(3, 7, 1)]))
  }

  @Test func aTargetHasToBeOneMinorBelow() {
    #expect(DowngradeTarget("3.4")?.isOneMinorBelow(Release(3, 5)) == true)
    #expect(DowngradeTarget("3.3.9")?.isOneMinorBelow(Release(3, 5)) == false)
    #expect(DowngradeTarget("2.4")?.isOneMinorBelow(Release(3, 5)) == false)
    #expect(DowngradeTarget("3.18446744073709551615")?.isOneMinorBelow(Release(3, 5)) == false)
  }
}
