internal import Glibc

/// What the process finds around it.
public enum ProcessEnvironment {
  /// `KEY=value`, as the process got them.
  public static var entries: [String] {
    var entries: [String] = []
    var position = environ
    while let entry = position.pointee {
      entries.append(String(cString: entry))
      position += 1
    }
    return entries
  }

  public static var variables: [String: String] {
    Dictionary(
      entries.compactMap { entry in
        entry.firstIndex(of: "=").map {
          (String(entry[..<$0]), String(entry[entry.index(after: $0)...]))
        }
      }, uniquingKeysWith: { $1 })
  }
}
