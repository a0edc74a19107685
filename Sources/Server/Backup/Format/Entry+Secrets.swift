// Keeps login tokens and passwords out of the archive. A restore needs neither.

import ApusBase
import RaftActor
import StoreActor

extension Segment {
  /// A segment whose replay has the same result. Hashing takes about 50 ms for each password.
  public func withoutSecrets() -> Segment {
    var result = self
    for (batch, applied) in batches.enumerated() {
      for (slot, entry) in applied.entries.enumerated() {
        guard let data = SecretRequest(entry)?.archivedData else { continue }
        result.checksums[entry.index] = entry.checksum
        result.batches[batch].entries[slot].data = data
      }
    }
    return result
  }
}

extension Entry {
  /// The basis of the entry's mark. It leaves out a password, because guesses could be tested
  /// against a CRC far faster than against bcrypt.
  var checksum: UInt32 { CRC32C.extend(0, SecretRequest(self)?.dataWithoutPassword ?? data) }
}

/// An `InternalAuthenticateRequest`, `AuthUserAddRequest` or `AuthUserChangePasswordRequest`.
private struct SecretRequest {
  private static let passwordField = 2
  private static let tokenField = 3

  private let entry: Entry
  private let envelope: InternalRequestEnvelope
  private let kind: InternalRequestEnvelope.Kind
  private let password: Bytes
  /// The other fields. In these messages, all are strings or messages.
  private var fields: [Int: Bytes] = [:]

  init?(_ entry: Entry) {
    guard let envelope = entry.request, let kind = envelope.kind,
      kind == .authenticate || kind == .authUserAdd || kind == .authUserChangePassword
    else { return nil }
    var fields: [Int: Bytes] = [:]
    do {
      try entry.data[envelope.payload].withUnsafeBytes { payload in
        var reader = ProtobufReader(payload)
        while let field = try reader.next() {
          if let bytes = try? field.bytes() { fields[field.number] = bytes }
        }
      }
    } catch {
      // A malformed request must fail in the replay as it did in the cluster.
      return nil
    }
    (self.entry, self.envelope, self.kind) = (entry, envelope, kind)
    password = fields.removeValue(forKey: Self.passwordField) ?? []
    self.fields = fields
  }

  /// Nil if there is no password.
  var dataWithoutPassword: Bytes? { password.isEmpty ? nil : data(with: fields) }

  /// Nil if the entry can be archived as it is.
  var archivedData: Bytes? {
    if kind == .authenticate { return data(with: fields.filter { $0.key != Self.tokenField }) }
    guard !password.isEmpty else { return nil }
    var fields = fields
    let hashField = kind == .authUserAdd ? 4 : 3
    if fields[hashField, default: []].isEmpty {
      // Whether a longer password is cut or refused depends on the members' versions.
      guard password.count <= Bcrypt.passwordBytesMax else { return entry.data }
      let hash = Bcrypt.hash(logged: password, index: entry.index, term: entry.term)
      fields[hashField] = Bytes(hash.base64.utf8)
    }
    return data(with: fields)
  }

  private func data(with fields: [Int: Bytes]) -> Bytes {
    var writer = ProtobufWriter()
    for (number, value) in fields.sorted(by: { $0.key < $1.key }) {
      writer.field(number, always: value)
    }
    return InternalRequestEnvelope.wrap(
      kind, payload: writer.bytes, requestID: envelope.requestID, username: envelope.username,
      authRevision: envelope.authRevision)
  }
}
