public import ApusBase

/// A place that keeps immutable objects under names: a folder or an S3 bucket.
///
/// A name is a relative path such as `a/b/c`. None of its parts is empty or begins with a dot.
/// Every call blocks. Several threads may use a target at once, but not the same reader or writer.
public protocol BackupTarget: Sendable, CustomStringConvertible {
  /// The keys whose files can be read, perhaps with ``HistorySettings/noKey``. The first one writes.
  var keyIDs: [String] { get }

  /// Whether calls may cost money.
  var chargesForRequests: Bool { get }

  /// How many calls a job should make at once to hide their latency.
  var parallelism: Int { get }

  /// Begins an object. Nobody sees it before ``ObjectWriter/finish()``.
  func create(_ name: String) throws(TargetError) -> any ObjectWriter

  /// - Throws: ``TargetError/Kind/missing`` if there is no such object.
  func open(_ name: String) throws(TargetError) -> any ObjectReader

  /// The entries whose names begin with `prefix`. Names are whole, and in byte order.
  ///
  /// - Parameter recursive: false stops at the next slash after the prefix.
  func list(prefix: String, recursive: Bool) throws(TargetError) -> TargetListing

  /// Deleting an object that does not exist succeeds.
  func delete(_ name: String) throws(TargetError)

  /// Whether the objects are kept on the file system of this local path.
  func sharesFileSystem(with path: String) throws(TargetError) -> Bool

  /// Makes all calls in progress, and all later ones, throw ``TargetError/Kind/cancelled``.
  /// Any thread; it does not block.
  func cancel()
}

/// Writes one object, in bounded memory. Releasing the writer before `finish` discards the object.
/// After an error the writer cannot be used again.
public protocol ObjectWriter: AnyObject {
  func write(_ bytes: Bytes) throws(TargetError)

  /// Publishes the whole object and returns when it is durable.
  ///
  /// If an object of this name exists already, that one is kept and the call succeeds.
  func finish() throws(TargetError)
}

/// Reads one object from its start, in bounded memory.
public protocol ObjectReader: AnyObject {
  /// The next bytes, at least one and at most a few MiB; nil at the end.
  func read() throws(TargetError) -> Bytes?
}

public struct TargetListing: Equatable, Sendable {
  public var objects: [StoredObject]
  /// Each ends with a slash. A recursive listing has none.
  public var folders: [String]

  public init(objects: [StoredObject] = [], folders: [String] = []) {
    self.objects = objects
    self.folders = folders
  }

  func sorted() -> TargetListing {
    TargetListing(
      objects: objects.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) },
      folders: folders.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) })
  }
}

public struct StoredObject: Equatable, Sendable {
  public let name: String
  /// The space that the object takes in the target, which encryption increases slightly.
  public let byteCount: Int64
  /// When the object was stored, by the target's clock.
  public let time: ArchiveTime?

  public init(name: String, byteCount: Int64, time: ArchiveTime? = nil) {
    self.time = time
    self.name = name
    self.byteCount = byteCount
  }
}

extension BackupTarget {
  public var keyIDs: [String] { [HistorySettings.noKey] }
  public var parallelism: Int { 1 }
  public var chargesForRequests: Bool { false }
  public func sharesFileSystem(with path: String) throws(TargetError) -> Bool { false }

  /// The objects whose names begin with `prefix`, at any depth.
  public func list(prefix: String) throws(TargetError) -> [StoredObject] {
    try list(prefix: prefix, recursive: true).objects
  }

  /// Stores an object that is small enough to be held in memory.
  public func store(_ bytes: Bytes, as name: String) throws(TargetError) {
    let writer = try create(name)
    try writer.write(bytes)
    try writer.finish()
  }

  /// Reads an object that is small enough to be held in memory.
  public func contents(of name: String) throws(TargetError) -> Bytes {
    let reader = try open(name)
    var contents = Bytes()
    while let bytes = try reader.read() { contents += bytes }
    return contents
  }
}
