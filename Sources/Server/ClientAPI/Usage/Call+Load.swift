import ApusBase
import EtcdAPI
import FoundationEssentials
import StoreActor

/// Counts the calls of the KV service for `apusctl usage --load`.
extension Call {
  func attribute(_ kind: LoadSample.Kind, to key: some ContiguousBytes) {
    subject = (key.withUnsafeBytes { ShortKey(beginningOf: $0) }, kind)
  }

  /// A transaction counts once: for the first key that it may write, or else the first that it reads.
  func attribute(to txn: Txn) {
    _ = txn.containsOperation { operation in
      switch operation {
      case .put(let put): put.withKey { attribute(.write, to: $0) }
      case .deleteRange(let request): attribute(.write, to: request.key)
      case .range(let range):
        if subject == nil { attribute(.read, to: range.key) }
        return false
      case .txn, .empty: return false
      }
      return true
    }
    if subject == nil, let compare = txn.compares.first { attribute(.read, to: compare.key) }
  }

  /// Refused and cancelled calls count too, because they also load the member.
  func recordLoad(code: Int) {
    guard subject != nil, let priority = pipeline.load.draw(bytes: requestBytes + sentBytes),
      var (key, kind) = subject
    else { return }
    if code != 0, kind == .write { kind = .failedWrite }
    // A prefix is not to blame for callers that may not use it. etcd's code for a missing user name
    // is that of an invalid argument.
    let denials: [StatusCode] = [.permissionDenied, .unauthenticated, .invalidArgument]
    if denials.contains(where: { $0.rawValue == code }) {
      key = ShortKey(beginningOf: UnsafeRawBufferPointer(start: nil, count: 0))
    }
    pipeline.load.keep(
      kind, key: key, client: clientName, bytesIn: requestBytes, bytesOut: sentBytes,
      priority: priority)
  }
}
