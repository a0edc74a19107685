/// What is prepared of a segment's file, counted from its beginning. Behind what is written it reads as zeros.
///
/// Room that is reserved has its blocks, but the file system notes with each sync which of them were written.
/// That costs a small batch half of its sync again, so zeros are written ahead of these. Large batches gain
/// nothing from it, and would have the disk write everything twice.
struct SegmentRoom: Equatable {
  var reserved = 0
  var zeroed = 0
}

extension WriteAheadLog {
  /// Reserved at once: so much of a disk that is almost full may stay unused.
  private static let reservedSliceBytes = 8 << 20

  /// Prepares a part of the tail's room if that is not done yet, then of the next segment's file.
  ///
  /// To be called while the log is idle, until it returns true; appends then never change a file's
  /// size. Each call blocks for one write and one sync of `sliceBytes` at most.
  /// - Returns: true once there is enough, and the next segment is ready.
  /// - Throws: `WALError.io`. A write that a full disk refuses does not end the log: the tail goes
  ///   on growing meanwhile, and a later call continues.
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

  /// What can still be appended without another block of the disk.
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

  /// Never touches what is written already, which ends at `position`.
  /// - Returns: true if that was all there is to do.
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
      try storage.sync(file, path)
      room.zeroed = end
      room.reserved = max(room.reserved, end)
    }
    return max(room.reserved, position) >= options.fileBytes
      && max(room.zeroed, position) >= wanted
  }

  /// How far zeros are to be written in a segment that is written up to `position`: all of it where its room
  /// cannot be had in another way.
  private func zeroesWanted(from position: Int) -> Int {
    guard reservesRoom else { return options.fileBytes }
    return writesLittle ? min(options.fileBytes, position + options.zeroedAheadBytes) : 0
  }
}
