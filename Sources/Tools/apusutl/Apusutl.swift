// apusutl: what can be done with the files of a member while it is stopped.

import ApusCommandKit

@main
struct Apusutl {
  /// The name in texts that scripts match.
  static let contractName = "etcdutl"

  static func main() { Program.main("apusutl", alias: contractName, program) }

  /// - Parameter name: how help calls it.
  static func program(
    name: String, console: Console, environment: [String: String]
  ) -> Program {
    var program = Program(
      root: Commands.root(name: name), globalFlags: Commands.globalFlags,
      console: console, environment: environment)
    program.repeatsErrors = true
    return program
  }
}
