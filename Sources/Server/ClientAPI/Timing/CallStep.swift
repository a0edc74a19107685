/// What a call spends its time on, in the usual order. docs/operate/slow-requests.md has the cures.
enum CallStep: Int, CaseIterable {
  case memory, receive, serve
  case order, unreadResponses, catchUp, password, rate, quota, window, storeDisk
  case election
  /// From a proposal until its result. The ``RaftTimeline`` divides it into the next four.
  case raft
  case leader, disk, quorum, apply
  case lag, read, send

  var name: String { text.name }
  var meaning: String { text.meaning }

  private var text: (name: String, meaning: String) {
    switch self {
    case .memory: ("queue-memory", "waiting for memory to receive a large request")
    case .receive: ("receive", "receiving the request from the client")
    case .serve: ("serve", "the member's own work on the request")
    case .order: ("queue-order", "waiting for its connection's earlier write to the same key")
    case .unreadResponses: ("queue-reads", "waiting for its connection's earlier responses")
    case .catchUp: ("catch-up", "waiting for the cluster's latest state, to check the request")
    case .password: ("password", "checking or hashing a password")
    case .rate: ("queue-rate", "waiting for the write rate of a prefix")
    case .quota: ("queue-quota", "waiting for other writes under a nearly full quota")
    case .window: ("queue-window", "waiting because too many writes were in flight")
    case .storeDisk: ("queue-store", "waiting for the disk of this member's store")
    case .election: ("no-leader", "waiting because no leader could be reached")
    case .raft: ("raft", "replicating and applying the write")
    case .leader: ("leader", "waiting for the leader, or the network to it")
    case .disk: ("disk", "waiting for this member's WAL fsync")
    case .quorum: ("quorum", "waiting for the other members' disks, or the network to them")
    case .apply: ("apply", "applying this write and earlier ones")
    case .lag: ("lag", "waiting until this member had received and applied earlier writes")
    case .read: ("read", "reading from the store, or waiting while it was busy")
    case .send: ("send", "waiting for the client to take the response")
    }
  }

  init(_ obstacle: Write.Obstacle) {
    self =
      switch obstacle {
      case .order: .order
      case .service: .serve
      case .catchUp: .catchUp
      case .rate: .rate
      case .quota: .quota
      case .window: .window
      case .raft: .election
      }
  }
}
