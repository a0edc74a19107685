import ApusBase
import RaftActor

/// Keeps long values out of the tree, in files that are only appended to (key-value separation).
///
/// Who may do what with a value:
/// - **Read**: any thread, through a ``ReadView``, which holds the files that its records refer to.
/// - **Write and move**: this type, for the store's writer. A value is durable before a commit refers to it.
/// - **Free**: this type, whole files alone: when no record refers to one, that is durable, and no view holds it.
final class ValueLog {
  let directory: ValueDirectory
  var usage = ValueUsage()
  var collection = Collection()
  private(set) var links: SegmentLinks
  private let options: BackendOptions
  private var packed: PackedFileWriter?
  /// The packed files that were created since the last commit.
  private var uncommittedFiles: [ValueFile.Number] = []

  init(_ directory: ValueDirectory, places: EntryPlaces, options: BackendOptions) {
    self.directory = directory
    self.options = options
    links = SegmentLinks(places, directory)
  }

  /// Resets the usage to that counted in a newly opened, installed or repaired LMDB database.
  func adopt(_ counted: ValueUsage) {
    usage = counted
    (collection.sweep, collection.begun) = (nil, [])
    uncommittedFiles = []
    for (number, file) in directory.files.all {
      close(number)
      guard file.name.kind == .packed, let live = usage.files[number]?.liveBytes else { continue }
      usage.files[number]?.deadBytes = max(0, file.byteCount - live)
    }
  }

  /// Refuses an incomplete copy: a file that ends before its last value, or still has the zeros of a
  /// preallocated segment there. Any other damage to a value is dealt with when the value is read.
  func requireWholeFiles() throws(BackendError) {
    let files = directory.files
    for place in usage.files.values.map(\.last) {
      let file = try files.file(of: place)
      let value = try file.uncheckedValue(at: place)
      if !place.matches(value), MappedFaults.isReadable(value), value.allSatisfy({ $0 == 0 }) {
        throw .cutShort(
          file: file.path, byteCount: place.offset, expected: place.offset + place.byteCount)
      }
    }
  }

  // MARK: - Writing

  /// Returns the batch with its large values replaced by references. The values are durable on
  /// return.
  ///
  /// - Parameter index: the index of the batch's last Raft entry.
  func separate(_ batch: WriteBatch, through index: LogIndex) throws(BackendError) -> WriteBatch {
    guard batch.longestRecord > options.longValueBytes else { return batch }
    var entries = links.places.places(through: index)[...]
    let separated = try batch.replacingRecords { (record, origin) throws(BackendError) in
      guard let origin else { return try separate(record) }
      entries = entries.drop { $0.index < origin.index }
      guard let entry = entries.first, (entry.index, entry.term) == (origin.index, origin.term)
      else { return try separate(record) }
      return try separate(record) { (value, checksum) throws(BackendError) in
        try links.place(
          in: entry, offset: origin.offset, byteCount: value.count, checksum: checksum)
      }
    }
    try flush()
    return separated
  }

  /// Returns the bytes to store in LMDB instead of `record`, or nil to store it unchanged.
  /// ``flush()`` must follow.
  ///
  /// - Parameter written: returns the value's location if it is already on the disk.
  func separate(
    _ record: UnsafeRawBufferPointer,
    written: (_ value: Range<Int>, _ checksum: UInt32) throws(BackendError) -> ValuePlace? = {
      _, _ in nil
    }
  ) throws(BackendError) -> Bytes? {
    guard let range = SeparatedRecord.value(of: record, atLeast: options.longValueBytes) else {
      return nil
    }
    let value = UnsafeRawBufferPointer(rebasing: record[range])
    let checksum = CRC32C.extend(0, value)
    let place =
      if let found = try written(range, checksum) { found } else {
        try append(value, checksum: checksum)
      }
    return SeparatedRecord.encode(record, without: range, at: place)
  }

  func append(_ value: UnsafeRawBufferPointer, checksum: UInt32) throws(BackendError) -> ValuePlace
  {
    let writer = try writer(for: value.count)
    return ValuePlace(
      file: writer.number, offset: try writer.append(value), byteCount: value.count,
      checksum: checksum)
  }

  private func writer(for byteCount: Int) throws(BackendError) -> PackedFileWriter {
    if let packed, packed.fits(byteCount) { return packed }
    try flush()
    let writer = try PackedFileWriter(
      in: directory, capacity: max(options.valueFileBytes, byteCount))
    packed = writer
    uncommittedFiles.append(writer.number)
    return writer
  }

  func flush() throws(BackendError) { try packed?.flush(sync: !options.noSync) }

  /// Keeps the written values, because a commit now references them.
  func keep() {
    packed?.keep()
    uncommittedFiles = []
  }

  /// Discards the values written since the last commit. Later values go to a new file, because
  /// after a failed sync, further syncs of the same file cannot be trusted.
  func discard() {
    packed?.discardRest()
    packed = nil
    uncommittedFiles.forEach(directory.discard)
    uncommittedFiles = []
  }

  /// No more values are to be placed in it.
  func close(_ file: ValueFile.Number) {
    links.close(file)
    if packed?.number == file { packed = nil }
  }
}
