import Testing

@testable import ApusProfiling

struct FunctionNamesTests {
  @Test(arguments: [
    ("M.T.flush() -> ()", "M.T.flush"),
    ("M.T.id.modify : Swift.Int64", "M.T.id.modify"),
    ("M.T.(put in _AE53)(_: M.Put, fits: (Swift.Int) -> Swift.Bool) throws -> M.R", "M.T.put"),
    ("generic specialization <M.Disk> of M.T.hash<A>(A) throws(M.E) -> M.H", "M.T.hash"),
    ("closure #1 (M.A) -> [M.K : M.V] in M.T.run() -> ()", "closure #1 in M.T.run"),
    ("(2) await resume partial function for M.T.run() async -> ()", "M.T.run"),
    ("(extension in M):N.T.init(M.E) -> N.T", "N.T.init"),
    ("static M.T.< infix(M.T, M.T) -> Swift.Bool", "static M.T.< infix"),
    ("one-time initialization function for all", "one-time initialization function for all"),
    ("outlined copy of M.T<M.A>", "outlined copy of M.T"),
  ])
  func aNameLosesItsTypes(full: String, short: String) {
    #expect(FunctionNames.shortened(full) == short)
  }

  @Test func anAddressOutsideAllCodeHasNoName() {
    #expect(FunctionNames.find([0, 1, .max]).isEmpty)
  }
}
