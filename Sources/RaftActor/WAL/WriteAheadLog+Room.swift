import ApusBase

/// How many bytes of a segment file are preallocated (`reserved`), and how many were also
/// overwritten with zeros (`zeroed`). Both read as zeros after the last record.
///
/// Preallocated space has its blocks, but each sync must still update the file system's record of
/// which ones are written. That makes a small batch's sync 50% slower, so zeros are written ahead
/// of small batches. Large batches would gain nothing, and the disk would write everything twice.
struct SegmentRoom: Equatable {
  var reserved = 0
  var zeroed = 0
}

extension WriteAheadLog {
  /// The bytes preallocated in one step. Up to this much of a nearly full disk may stay unused.
  private static let reservedSliceBytes = 8 << 20
  /// A sync of this length delays a batch more than a few megabytes of unsynced zeros do.
  private static let slowSyncTime: Duration = .milliseconds(20)

  /// Does one step of preallocation: first for the tail, then for the next segment.
  ///
  /// Call it while the WAL is idle, until it returns true. Appends then never change a file's size.
  /// Each call blocks for one write of at most `sliceBytes`, and at most one sync.
  /// - Returns: true once the tail has enough space and the next segment is ready.
  /// - Throws: `WALError.io`. If the disk is full, the WAL stays usable: the tail grows as needed,
  ///   and a later call continues the preallocation.
  public func prepareRoom(sliceBytes: Int) throws(WALError) -> Bool {
    precondition(sliceBytes > 0, "a slice has at least one byte")
    let outcome = try guarded { () throws(WALError) -> Result<Bool, WALError> in
      do throws(WALError) {
        let tail = tail
        guard try prepare(&room, tail.file, tail.path, from: position, sliceBytes: sliceBytes)
        else { return .success(false) }
        return .success(try prepareNext(sliceBytes: sliceBytes))
      } catch {
        if error.isRefusalForSpace { return .failure(error) }
        throw error
      }
    }
    return try outcome.get()
  }

  /// False when it is time for `prepareRoom`.
  public var hasRoom: Bool {
    let wanted = zeroesWanted(from: position - options.zeroedAheadBytes / 2)
    return isNextSegmentReady && max(room.zeroed, position) >= wanted
  }

  var isNextSegmentReady: Bool { next.map { $0.room.reserved >= options.fileBytes } ?? false }

  /// The bytes that can still be appended without allocating disk space.
  public var preparedBytes: Int {
    isNextSegmentReady ? options.fileBytes : max(0, room.reserved - position)
  }

  /// Whether the disk is known to have no space for another segment.
  public var isDiskNearlyFull: Bool {
    storage.files.freeBytes(directory) ?? .max < options.fileBytes
  }

  /// A partly prepared segment is of no use, and would take the last free blocks, which the store
  /// needs in order to free more. So on a full disk it is removed until a whole one fits.
  func prepareNext(sliceBytes: Int) throws(WALError) -> Bool {
    if let nextRefusal, isDiskNearlyFull { throw nextRefusal }
    nextRefusal = nil
    do throws(WALError) {
      if next == nil { try openNext() }
      guard var next else { return false }
      defer { self.next = next }
      return try prepare(&next.room, next.file, next.path, from: 0, sliceBytes: sliceBytes)
    } catch {
      if error.isRefusalForSpace, isDiskNearlyFull {
        try removeNext()
        nextRefusal = error
      }
      throw error
    }
  }

  /// Preallocates and zeroes one slice of a file. The records before `position` are never touched.
  /// - Returns: true if the file is fully prepared.
  func prepare(
    _ room: inout SegmentRoom, _ file: Int32, _ path: String, from position: Int, sliceBytes: Int
  ) throws(WALError) -> Bool {
    let free = max(room.reserved, position)
    if reservesRoom, free < options.fileBytes {
      let end = min(options.fileBytes, free + Self.reservedSliceBytes)
      reservesRoom = try storage.reserveZeros(file, path, free..<end)
      if reservesRoom { room.reserved = end }
    }
    let wanted = zeroesWanted(from: position)
    let start = max(room.zeroed, position)
    if start < wanted {
      let end = min(wanted, start + sliceBytes)
      try storage.writeZeros(file, path, start..<end)
      if syncsZeros(start..<end) { try storage.sync(file, path) }
      room.zeroed = end
      room.reserved = max(room.reserved, end)
    }
    return max(room.reserved, position) >= options.fileBytes
      && max(room.zeroed, position) >= wanted
  }

  /// Whether a slice of zeros gets its own sync, which only serves to shorten the file's next one.
  ///
  /// Durability does not depend on it: the tail has no stale bytes after its records, and the next
  /// segment is synced before it gets its name.
  private func syncsZeros(_ slice: Range<Int>) -> Bool {
    guard syncTime >= Self.slowSyncTime else { return true }
    // Without preallocation the whole segment is zeroed, which is too much to leave to one sync.
    let limit = options.unsyncedBytesMax
    return !reservesRoom && slice.lowerBound / limit != slice.upperBound / limit
  }

  /// The offset up to which a segment should be zeroed if its records end at `position`. If the
  /// file system cannot preallocate, that is the whole segment.
  private func zeroesWanted(from position: Int) -> Int {
    guard reservesRoom else { return options.fileBytes }
    return writesLittle ? min(options.fileBytes, position + options.zeroedAheadBytes) : 0
  }
}
