// The way from a command to the cluster.

import ApusBase
import ApusCommandKit
import EtcdClient

extension Invocation {
  /// Reads the environment, checks the settings, and makes a client, which connects by its first
  /// call.
  ///
  /// - Parameters:
  ///   - known: variables that the command itself reads.
  ///   - trimsEndpoints: blanks around endpoints are dropped, and DNS is asked for more if the flags
  ///     say so; endpoint commands take the list as it is.
  ///   - limitsResponses: lowers the default of `--max-recv-bytes`, for a command that bounds its
  ///     memory by requesting less when a response is refused.
  func connect(
    knownVariables known: [String] = [], trimsEndpoints: Bool = true, toleratesOutage: Bool = false,
    limitsResponses: Bool = false
  ) async throws(CommandFailure) -> Session {
    var flags = self.flags
    for remark in GlobalFlags.apply(environment, to: &flags, known: known) {
      let line: JSONValue = [
        "level": .string("warn"), "msg": .string(remark.message),
        "environment-variable": .string(remark.variable),
      ]
      console.printError(line.goText)
    }
    if flags.bool("debug") { printSettings(flags) }
    try refuseEmptyPaths(flags)
    let identity = try identity(flags)
    let session = try Session(
      flags: flags, console: console, trimsEndpoints: trimsEndpoints, identity: identity,
      limitsResponses: limitsResponses)
    // A wrong password is told before the command asks for anything.
    guard case .password = identity else { return session }
    do throws(EtcdClientError) {
      try await session.client.logIn(timeout: flags.duration("dial-timeout"))
    } catch {
      // A login needs a quorum, and `doctor` is needed most when there is none.
      if toleratesOutage, error.isOutage { return session }
      var failure = CommandFailure(error, code: CommandFailure.Code.badConnection)
      if error.isOutage, failure.notice == nil {
        failure.notice =
          "The login did not finish within --dial-timeout. A login with a password needs a quorum, "
          + "but the member may also be slow or hung. Try again with a longer --dial-timeout, such "
          + "as 30s. Then run apusctl doctor, which needs no login to tell if a member has no leader."
      }
      throw failure
    }
    return session
  }

  /// Who the caller is; a password that was not given is asked for. An empty one means nobody.
  private func identity(_ flags: FlagValues) throws(CommandFailure) -> EtcdClient.Credentials? {
    let token = flags.string("auth-jwt-token")
    guard token.isEmpty else { return .token(token) }
    return try identity(
      user: flags.string("user"), password: flags.string("password"), prompt: "Password: ")
  }

  /// - Parameter user: `name` or `name:password`.
  func identity(
    user: String, password: String, prompt: String
  ) throws(CommandFailure) -> EtcdClient.Credentials? {
    guard !user.isEmpty else { return nil }
    if !password.isEmpty { return .password(user: user, password: password) }
    guard let colon = user.firstIndex(of: ":") else {
      let asked = PasswordPrompt.ask(prompt, console, isLogin: true)
      return asked.isEmpty ? nil : .password(user: user, password: asked)
    }
    let inline = String(user[user.index(after: colon)...])
    return inline.isEmpty ? nil : .password(user: String(user[..<colon]), password: inline)
  }

  private func printSettings(_ flags: FlagValues) {
    for flag in GlobalFlags.all.sorted(by: { $0.name < $1.name }) {
      let value = Secrets.shown(flags.shown(flag.name), of: flag.name)
      console.printError("\(GlobalFlags.variable(flag.name))=\(value)")
    }
  }

  private func refuseEmptyPaths(_ flags: FlagValues) throws(CommandFailure) {
    for name in ["cert", "key", "cacert"] where flags.isSet(name) && flags.string(name).isEmpty {
      throw .badArguments("empty string is passed to --\(name) option")
    }
  }
}
