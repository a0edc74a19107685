/// The members that DNS names for clients (`--discovery-srv`), as etcd's tools look them up.
public struct ClientServices {
  /// The records of `_etcd-client-ssl._tcp`.
  public let secure: [ServiceRecord]
  /// The records of `_etcd-client._tcp`.
  public let plain: [ServiceRecord]

  /// Blocks while the resolver works.
  ///
  /// - Parameter suffix: an ending of the service's name; empty for none.
  /// - Throws: ``NameError`` if neither service has a record.
  public init(
    domain: String, suffix: String,
    lookUp: (String) throws(NameError) -> [ServiceRecord] = BlockingResolver.services
  ) throws(NameError) {
    var errors: [String] = []
    func records(_ service: String) -> [ServiceRecord] {
      do throws(NameError) {
        return try lookUp("_\(service)\(suffix.isEmpty ? "" : "-" + suffix)._tcp.\(domain)")
      } catch {
        errors.append(error.description)
        return []
      }
    }
    secure = records("etcd-client-ssl")
    plain = records("etcd-client")
    guard errors.count < 2 else {
      throw NameError("dns lookup errors: \(errors.joined(separator: " and "))")
    }
  }
}
