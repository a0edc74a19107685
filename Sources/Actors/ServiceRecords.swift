// What DNS knows of services and hosts, asked for before a loop runs.

import CApusLibUV
import CApusResolver
import Glibc

/// A host that offers a service, from a DNS record of type SRV.
public struct ServiceRecord: Equatable, Sendable {
  /// Fully qualified, with the dot at its end.
  public var host: String
  public var port: UInt16
  public var priority: UInt16
  public var weight: UInt16

  public init(host: String, port: UInt16, priority: UInt16 = 0, weight: UInt16 = 0) {
    self.host = host
    self.port = port
    self.priority = priority
    self.weight = weight
  }
}

/// Why a name has no answer, in Go's words.
public struct NameError: Error, Equatable, CustomStringConvertible {
  public let description: String

  public init(_ description: String) { self.description = description }
}

/// Queries to the system's resolver that block the calling thread. `/etc/resolv.conf` sets the
/// timeout, which is ten seconds per server by default.
public enum BlockingResolver {
  /// The records of `_service._tcp.domain`, ordered by priority, then as the server gave them.
  public static func services(_ name: String) throws(NameError) -> [ServiceRecord] {
    let records = try ask(name, ns_t_srv) { Self.records(in: $0) }
    // Go shuffles records of equal priority. A stable order works as well here, and is easier to
    // follow in the server log.
    return records.enumerated()
      .sorted { ($0.element.priority, $0.offset) < ($1.element.priority, $1.offset) }
      .map(\.element)
  }

  /// All names that name servers have for an address: `getnameinfo` tells the first only.
  static func pointers(of ip: String) -> [String] {
    guard let name = SocketAddress(ip: ip, port: 0)?.reverseName else { return [] }
    return (try? ask(name, ns_t_ptr) { Self.pointers(in: $0) }) ?? []
  }

  /// - Throws: why there is no answer; also if `read` finds nothing in it.
  private static func ask<Record>(
    _ name: String, _ type: __ns_type, read: (ArraySlice<UInt8>) -> [Record]
  ) throws(NameError) -> [Record] {
    var state = cresolver_state()
    guard cresolver_init(&state) == 0 else {
      throw NameError("lookup \(name): cannot initialize the resolver")
    }
    defer { cresolver_close(&state) }
    // The largest message there is: answers that do not fit a datagram come over a connection.
    var answer = [UInt8](repeating: 0, count: 1 << 16)
    errno = 0
    let length = cresolver_search(&state, name, Int32(type.rawValue), &answer, Int32(answer.count))
    guard length > 0 else {
      let number = errno
      // The resolver reports a server failure like a missing response. The response bit in the
      // buffer distinguishes the two.
      let isAnswered = answer[2] & 0x80 != 0
      throw failure(name, state.res_h_errno, isAnswered ? 0 : number, server(of: &state))
    }
    let records = read(answer[..<min(Int(length), answer.count)])
    guard !records.isEmpty else {
      throw failure(name, NO_DATA, 0, server(of: &state))
    }
    return records
  }

  /// Returns one IP address of a host, preferring IPv4. An IP address resolves to itself.
  public static func address(of host: String) throws(NameError) -> String {
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var found: UnsafeMutablePointer<addrinfo>?
    let status = getaddrinfo(host, nil, &hints, &found)
    guard status == 0 else {
      var state = cresolver_state()
      let server = cresolver_init(&state) == 0 ? server(of: &state) : nil
      defer { cresolver_close(&state) }
      let code = status == EAI_AGAIN ? TRY_AGAIN : HOST_NOT_FOUND
      throw failure(host, code, 0, server)
    }
    defer { freeaddrinfo(found) }
    var addresses: [UnsafeMutablePointer<addrinfo>] = []
    var next = found
    while let info = next {
      addresses.append(info)
      next = info.pointee.ai_next
    }
    guard
      let chosen = addresses.first(where: { $0.pointee.ai_family == AF_INET }) ?? addresses.first,
      let text = numeric(chosen.pointee.ai_addr, chosen.pointee.ai_addrlen)
    else { throw NameError("lookup \(host): no such host") }
    return text
  }

  /// The records of type SRV among the answers of a message; none if it is broken.
  static func records(in message: ArraySlice<UInt8>) -> [ServiceRecord] {
    answers(in: message, of: ns_t_srv) { data, name in
      func number(_ offset: Int) -> UInt16 { UInt16(data[offset]) << 8 | UInt16(data[offset + 1]) }
      guard data.count > 6, let host = name(6) else { return nil }
      return ServiceRecord(
        host: host.hasSuffix(".") ? host : host + ".", port: number(4), priority: number(0),
        weight: number(2))
    }
  }

  /// The names in records of type PTR; none if the message is broken.
  static func pointers(in message: ArraySlice<UInt8>) -> [String] {
    answers(in: message, of: ns_t_ptr) { _, name in name(0) }
  }

  /// - Parameter read: gets a record's data, and a function for the name at an offset of it. Nil breaks
  ///   the message.
  private static func answers<Record>(
    in message: ArraySlice<UInt8>, of type: __ns_type,
    read: (UnsafeBufferPointer<UInt8>, _ name: (Int) -> String?) -> Record?
  ) -> [Record] {
    message.withUnsafeBufferPointer { bytes in
      var parsed = ns_msg()
      guard ns_initparse(bytes.baseAddress, Int32(bytes.count), &parsed) == 0 else { return [] }
      var records: [Record] = []
      for position in 0..<Int32(parsed._counts.1) {
        var record = ns_rr()
        guard ns_parserr(&parsed, ns_s_an, position, &record) == 0 else { return [] }
        guard UInt32(record.type) == type.rawValue, let data = record.rdata else { continue }
        let found = read(UnsafeBufferPointer(start: data, count: Int(record.rdlength))) { offset in
          var host = [CChar](repeating: 0, count: Int(NS_MAXDNAME))
          let size = ns_name_uncompress(
            parsed._msg, parsed._eom, data + offset, &host, host.count)
          return size >= 0 ? text(host) : nil
        }
        guard let found else { return [] }
        records.append(found)
      }
      return records
    }
  }

  private static func failure(
    _ name: String, _ code: Int32, _ number: Int32, _ server: String?
  ) -> NameError {
    let reason: String
    switch code {
    case HOST_NOT_FOUND, NO_DATA: reason = "no such host"
    case TRY_AGAIN where number == ETIMEDOUT: reason = "i/o timeout"
    case TRY_AGAIN where number == ECONNREFUSED: reason = "connection refused"
    default: reason = "server misbehaving"
    }
    return NameError("lookup \(name)\(server.map { " on \($0)" } ?? ""): \(reason)")
  }

  private static func server(of state: inout cresolver_state) -> String? {
    guard let address = cresolver_server(&state) else { return nil }
    let isIPv6 = Int32(address.pointee.sa_family) == AF_INET6
    let size = isIPv6 ? MemoryLayout<sockaddr_in6>.size : MemoryLayout<sockaddr_in>.size
    guard let text = numeric(address, socklen_t(size)) else { return nil }
    return isIPv6 ? "[\(text)]:53" : "\(text):53"
  }

  private static func numeric(_ address: UnsafePointer<sockaddr>?, _ size: socklen_t) -> String? {
    var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
    guard let address,
      getnameinfo(address, size, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST) == 0
    else { return nil }
    return Self.text(text)
  }

  static func text(_ characters: [CChar]) -> String {
    String(decoding: characters.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
  }
}
