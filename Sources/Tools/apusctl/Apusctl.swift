// apusctl: the command line client.

import ApusCommandKit

@main
struct Apusctl {
  /// The name in texts that scripts match.
  static let contractName = "etcdctl"

  static func main() {
    Guardian.runIfRequested()
    Program.main("apusctl", alias: contractName, program)
  }

  /// - Parameter name: how help calls it.
  static func program(
    name: String, console: Console, environment: [String: String]
  ) -> Program {
    Program(
      root: Commands.root(name: name), globalFlags: GlobalFlags.all,
      console: console, environment: environment)
  }
}
