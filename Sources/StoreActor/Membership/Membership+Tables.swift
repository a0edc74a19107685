import ApusBase
import ApusCompatibility
import ApusStorage

extension Membership {
  /// The tables that hold a membership, as etcd names and fills them.
  public var tableWrites: [TableWrite] {
    var writes = members.map {
      TableWrite(bucket: .members, key: Bytes($0.id.hex.utf8), value: $0.encodedJSON())
    }
    for id in removed {
      let key = Bytes(id.hex.utf8)
      writes.append(TableWrite(bucket: .members, key: key, value: nil))
      writes.append(TableWrite(bucket: .membersRemoved, key: key, value: Bytes("removed".utf8)))
    }
    if let clusterVersion = versions.clusterVersion {
      writes.append(
        TableWrite(
          bucket: .cluster, key: BackendKey.clusterVersion, value: Bytes(clusterVersion.utf8)))
    }
    if let downgrade = versions.downgrade {
      writes.append(
        TableWrite(
          bucket: .cluster, key: BackendKey.downgrade, value: downgrade.encodedJSON()))
    }
    if let rule = versions.rule {
      writes.append(
        TableWrite(
          bucket: .cluster, key: BackendKey.oldestRelease, value: Bytes(rule.description.utf8)))
    }
    if let barredNames {
      writes.append(
        TableWrite(
          bucket: .cluster, key: BackendKey.barredNames,
          value: JSONValue.strings(barredNames).encoded))
    }
    if !abandoned.isEmpty {
      writes.append(
        TableWrite(
          bucket: .cluster, key: BackendKey.abandonedMembers,
          value: abandoned.flatMap(\.bigEndianBytes)))
    }
    return writes
  }
}
