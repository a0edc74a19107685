public import ApusBase

/// A store on which no member can run, because records are damaged beyond their values.
///
/// As long as its pages are intact, it can still exchange single records with other members.
public final class DamagedStore {
  private let environment: Environment
  private let files: ValueFiles

  /// Locks the directory until the object is released.
  ///
  /// - Throws: if the structure of the pages is damaged.
  public init(directory: String) throws(BackendError) {
    environment = try Backend.openExisting(
      directory, BackendOptions(), DirectoryLock(directory: directory), nil)
    files = try ValueDirectory(directory).files
  }

  /// Reads all records with their values.
  public func damagedRevisions() throws(BackendError) -> [Revision] {
    try withMending { (mending) throws(BackendError) in try mending.damagedRevisions() }
  }

  /// See ``Backend/copies(of:bytesMax:)``.
  public func copies(of revisions: [Revision], bytesMax: Int) throws(BackendError) -> [RecordCopy] {
    try withMending { (mending) throws(BackendError) in
      try mending.copies(of: revisions, bytesMax: bytesMax)
    }
  }

  /// See ``Backend/mend(with:)``. Long values go into the LMDB file too, because a new value file
  /// could receive the number of a lost one.
  public func mend(with copies: [RecordCopy]) throws(BackendError) -> [Revision] {
    let (batch, sound) = try withMending { (mending) throws(BackendError) in
      try mending.plan(copies)
    }
    // The next start counts the usage of the value files again.
    var usage = ValueUsage()
    if !batch.isEmpty { try environment.apply(batch, progress: nil, usage: &usage) }
    return sound
  }

  private func withMending<Result>(
    _ body: (RecordMending) throws(BackendError) -> Result
  ) throws(BackendError) -> Result {
    let pin = try PinnedTransaction(environment)
    defer { withExtendedLifetime(pin) {} }
    return try body(RecordMending(environment: environment, txn: pin.txn, files: files))
  }
}
