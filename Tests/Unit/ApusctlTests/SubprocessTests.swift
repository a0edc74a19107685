import Testing

@testable import apusctl

@Suite struct SubprocessTests {
  @Test(arguments: [
    (["true"], nil, 0), (["sh", "-c", "exit 7"], "exit status 7", 7),
    (["sh", "-c", "kill -9 $$"], "signal: killed", 255),
    (["no-such-program"], #"exec: "no-such-program": executable file not found in $PATH"#, 1),
    (["/no/such"], "fork/exec /no/such: no such file or directory", 1),
    // The input is empty; a closed pipe ends a child as it ends any program.
    (["sh", "-c", "read line && exit 9; yes | true; exit 0"], nil, 0),
  ])
  func ends(_ words: [String], _ reason: String?, _ code: Int32) {
    let end = Subprocess.run(words, variables: [], replacesInherited: true)
    #expect(end.failure == reason && end.exitCode == code)
  }

  @Test func variables() {
    let test = ["sh", "-c", #"test "$HOME" = here && test "$APUS_NEW" = "a b""#]
    let variables = ["HOME=here", "APUS_NEW=a b"]
    #expect(Subprocess.run(test, variables: variables, replacesInherited: true) == .exit(0))
    #expect(Subprocess.run(test, variables: variables, replacesInherited: false) == .exit(1))
  }
}
