import ApusBase
import ApusClientAPI
import EtcdAPI
import FoundationEssentials
import StoreActor
import SwiftProtobuf

// Clients that watch, some of them slowly.

extension MemberWorld {
  private static let watchPath = "/etcdserverpb.Watch/Watch"
  /// More than a server lets wait for a client.
  private static let slowBytes = 1 << 30

  /// Never asks for previous values: the first layer checks those.
  func makeWatcher(_ number: Int) -> Watcher {
    let from = draw(0...options.keys - 1)
    return Watcher(
      number: number, from: from, to: draw(from + 1...options.keys), wantsPrevious: false,
      wantsProgress: chance(1, of: 2))
  }

  func act(watcher number: Int) {
    queue.add(.watcher(number), at: now + UInt64(draw(100...1000)) * World.millisecond)
    guard let slot = watchers[number].node, let stream = streams[number] else {
      return connect(number, to: anyNode)
    }
    let node = nodes[slot]
    guard node.pausedUntil <= now, node.actors != nil else { return }
    if isHealing, node.membership[id: node.id] == nil {
      close(number)
    } else if isHealing || chance(1, of: 3) {
      watchers[number].isBlocked = !isHealing && !watchers[number].isBlocked
      stream.queuedBytes = watchers[number].isBlocked ? Self.slowBytes : 0
      if stream.queuedBytes == 0 {
        node.onServer { server in if let rpc = stream.rpc { server.becameWritable(rpc) } }
      }
    } else if chance(1, of: 4) {
      close(number)
    } else {
      let request = Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }
      send(stream, Self.watchPath, request, to: node, isLast: false)
    }
    collect(node)
  }

  func connect(_ number: Int, to node: MemberNode) {
    guard node.actors != nil, node.pausedUntil <= now, node.membership[id: node.id] != nil else {
      return
    }
    let stream = makeCall(.watch(number), on: node)
    streams[number] = stream
    watchers[number].node = node.slot
    watchers[number].isBlocked = false
    let watcher = watchers[number]
    let request = Etcdserverpb_WatchRequest.with {
      $0.createRequest = .with {
        $0.key = .init(Model.name(watcher.from))
        $0.rangeEnd = .init(Model.name(watcher.to))
        $0.startRevision = watcher.next
        $0.progressNotify = watcher.wantsProgress
        $0.watchID = 1
      }
    }
    send(stream, Self.watchPath, request, to: node, isLast: false)
    trace.note(now, "watcher \(number) starts at \(watcher.next) on \(node.id)")
    collect(node)
  }

  func close(_ number: Int) {
    guard let stream = streams.removeValue(forKey: number) else { return }
    watchers[number].node = nil
    stream.node.onServer { server in if let rpc = stream.rpc { server.cancel(rpc) } }
  }

  func lacksEvents(_ watcher: Watcher, through last: Int64) -> Bool {
    guard watcher.next > 0, watcher.next <= last else { return false }
    return !oracle.model.events(from: watcher.from, to: watcher.to, first: watcher.next, last: last)
      .isEmpty
  }

  func take(
    _ response: Etcdserverpb_WatchResponse, watcher number: Int, _ node: MemberNode
  ) throws(Violation) {
    let watcher = watchers[number]
    if response.created {
      try require(!response.canceled, .watch, "refused: \(response.cancelReason)")
      if watcher.next == 0 { watchers[number].next = response.header.revision + 1 }
      return
    }
    if response.canceled {
      try require(
        response.compactRevision > watcher.next, .watch,
        "watcher \(number) was cancelled for \(response.compactRevision), next \(watcher.next)")
      close(number)
      watchers[number].next = response.compactRevision
      return
    }
    let last = response.header.revision
    let due = oracle.model.events(
      from: watcher.from, to: watcher.to, first: watcher.next, last: last)
    let told = response.events.map { Model.row($0.kv) }
    try require(
      told == due.map(\.keyValue), .watch,
      "watcher \(number) on \(node.id) got \(response.events.map(\.kv.modRevision)), the model has "
        + "\(due.map(\.revision.main)) in \(watcher.next)...\(last)")
    watchers[number].next = max(watcher.next, last + 1)
    oracle.counts.events += told.count
  }
}
