public import ApusBase

/// What is stored of a user (authpb.User). Read and written by hand, for names may be any bytes.
public struct UserRecord: Equatable, Sendable {
  public var name: AuthName
  /// A hash of bcrypt; empty if there is none.
  public var password: Bytes = []
  /// Sorted: etcd searches them by bisection.
  public var roles: [AuthName] = []
  /// Logs in by certificate only.
  public var hasNoPassword = false

  public init(name: AuthName) { self.name = name }

  public init(decoding bytes: Bytes) throws {
    self.init(name: AuthName(Bytes()))
    try bytes.withUnsafeBytes { try read($0) }
  }

  private mutating func read(_ buffer: UnsafeRawBufferPointer) throws {
    var reader = ProtobufReader(buffer)
    while let field = try reader.next() {
      switch field.number {
      case 1: name = AuthName(try field.bytes())
      case 2: password = try field.bytes()
      case 3: roles.append(AuthName(try field.bytes()))
      case 4:
        // etcd stores the options as the client has sent them.
        hasNoPassword = try RequestSchema.userOptions.knownPart(of: field.buffer()).withUnsafeBytes
        {
          try UserOptions(decoding: $0).hasNoPassword
        }
      default: break
      }
    }
  }

  public var encoded: Bytes {
    var options = ProtobufWriter()
    options.field(1, hasNoPassword)
    var writer = ProtobufWriter(reserving: 96)
    writer.field(1, name.bytes)
    writer.field(2, password)
    for role in roles { writer.field(3, always: role.bytes) }
    // Present even if empty: etcd 3.5 reads through it without looking.
    writer.field(4, always: options.bytes)
    return writer.bytes
  }
}

/// authpb.UserAddOptions.
struct UserOptions {
  private(set) var hasNoPassword = false

  init(decoding buffer: UnsafeRawBufferPointer) throws(ProtobufError) {
    var reader = ProtobufReader(buffer)
    while let field = try reader.next() {
      if field.number == 1 { hasNoPassword = try field.bool() }
    }
  }
}
