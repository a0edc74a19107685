import ApusBase
import ApusTestSupport
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf

@testable import ApusClientAPI
@testable import StoreActor

extension TestServer {
  /// Authentication is on, with the users `root`, and `ann` who may do nothing.
  func enableAuth(password: String = "secret", revision: UInt64 = 5) {
    let hash = Bcrypt.hash(
      password, cost: 4, salt: Bytes(repeating: 1, count: Bcrypt.saltByteCount))
    let users = (["root", "ann"] as [AuthName]).map { name in
      var user = UserRecord(name: name)
      user.password = hash ?? []
      user.roles = name == "root" ? ["root"] : []
      return user
    }
    member.storeStatus.auth = AuthState(
      isEnabled: true, revision: revision, users: users,
      roles: [.with { $0.name = .init("root".utf8) }])
  }

  /// Lets the workers do what waits for them; returns how many jobs that were.
  @discardableResult
  func doPasswordJobs() -> Int {
    var count = 0
    while workers.step() {
      count += 1
      takeAnswers()
    }
    return count
  }
}
