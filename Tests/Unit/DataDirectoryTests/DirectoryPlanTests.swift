import ApusBase
import ApusConfiguration
import ApusStorage
import RaftActor
import Testing

@testable import ApusDataDirectory

@Suite struct DirectoryPlanTests {
  /// The first promise that a start breaks on this directory.
  private func fault(_ before: DirectoryModel, isForced: Bool, keepsWayBack: Bool) -> String? {
    let start = Intent.start(isForced: isForced, keepsWayBack: keepsWayBack, mayRebuild: true)
    let survey = before.survey
    let plan = DirectoryPlan(survey, start)
    guard !plan.isRefused else {
      let advice = plan.verdict.problem(survey, MemberDirectory("/none")) ?? ""
      if survey.canResumeStore, survey.database?.origin == .export, !survey.isDatabaseBeyondWAL {
        return "refuses an intact store"
      }
      return plan.steps.isEmpty && !advice.isEmpty ? nil : "a refusal has steps, or no reason"
    }
    if plan.verdict == .empty {
      return before.database == nil && before.served.index == 0 ? nil : "not empty"
    }
    if survey.freeBytes > 0, DirectoryPlan(survey, .read(mayRebuild: true)).verdict != plan.verdict
    {
      return "tools choose another base"
    }
    if plan.verdict == .etcd, survey.canResumeStore, survey.store?.tie != nil,
      survey.store?.isDamaged == false,
      survey.database?.origin != .continued
        || before.database?.index ?? 0 <= before.store?.index ?? 0
    {
      return "gives up a store that etcd has not passed"
    }
    if plan.verdict == .etcd, survey.canResumeStore, survey.store?.tie != nil,
      survey.store?.isDamaged == false, !survey.hasDiverged,
      before.isDatabaseForeign != before.isStoreForeign
    {
      return "gives up a store for a database that contradicts it"
    }
    let result = plan.steps.reduce(into: before) { $0.apply($1) }.served
    let mustStayOpen =
      keepsWayBack && !isForced && survey.canResumeDatabase && before.database?.index != 0
      && before.isDatabaseForeign == result.isForeign
    var crashed = before
    for step in plan.steps {
      crashed.apply(step)
      if mustStayOpen, !crashed.survey.canResumeDatabase { return "closes the way back" }
      let second = DirectoryPlan(crashed.survey, start)
      if case .refused(.noSpaceForWayBack) = second.verdict { continue }
      if second.isRefused { return "\(second.verdict) after \(step)" }
      let end = second.steps.reduce(into: crashed) { $0.apply($1) }
      if end.served != result || !end.survey.canResumeStore { return "another end after \(step)" }
      if end.destroyed.contains(where: {
        $0.index > result.index || $0.index > 0 && $0.isForeign != result.isForeign
      }) {
        return "destroys data after \(step)"
      }
    }
    return nil
  }

  @Test(arguments: [false, true], [false, true])
  func everyStartSurvivesACrashAfterEachStep(isForced: Bool, keepsWayBack: Bool) {
    let all = DirectoryModel.all
    var examples: [String: Survey] = [:]
    for directory in all {
      guard let fault = fault(directory, isForced: isForced, keepsWayBack: keepsWayBack) else {
        continue
      }
      examples[fault] = examples[fault] ?? directory.survey
    }
    #expect(all.count > 20_000)
    for (fault, survey) in examples { Issue.record("\(fault): \(survey)") }
  }

  @Test func aRunningMemberDeletesNothingButTheExportOfAnIntactStore() {
    for origin in Survey.Database.Origin.allCases {
      func destroys(_ intent: Intent) -> Bool {
        var directory = DirectoryModel()
        directory.files = Survey(database: .init(index: 5, origin: origin), isMaintained: true)
        for step in DirectoryPlan(directory.survey, intent).steps { directory.apply(step) }
        return !directory.destroyed.isEmpty
      }
      for intent in [Intent.publishExport(8), .closeWayBack(stored: 8), .keepEtcdOut] {
        #expect(destroys(intent) == (origin == .export))
      }
      #expect(!destroys(.closeWayBack(stored: nil)))
    }
  }

  @Test func anExportReplacesADamagedStoreOnlyBesideAWholeWAL() {
    func rebuilds(mayRebuild: Bool = true, _ change: (inout Survey) -> Void) -> Bool {
      var survey = Survey(
        store: .init(damage: .missing(file: "x")), wal: DirectoryModel.wal(),
        database: .init(index: 5, origin: .export, isVerified: true), etcdWAL: DirectoryModel.wal(),
        isMaintained: true)
      change(&survey)
      let start = Intent.start(isForced: false, keepsWayBack: true, mayRebuild: mayRebuild)
      return !DirectoryPlan(survey, start).isRefused
    }
    #expect(rebuilds { _ in })
    #expect(!rebuilds(mayRebuild: false) { _ in })
    #expect(!rebuilds { $0.wal?.shortfall = .endsEarly(file: "wal", reason: "cut") })
    #expect(!rebuilds { $0.database?.damage = "damaged" })
    #expect(!rebuilds { $0.database?.isVerified = false })
    #expect(!rebuilds { $0.hasDiverged = true })
    #expect(!rebuilds { $0.freeBytes = 0 })
  }
}
