/// Memory in which a reader puts separated records together, one at a time.
struct JoinedRecord: ~Copyable {
  private var memory = UnsafeMutableRawBufferPointer(start: nil, count: 0)

  deinit { memory.deallocate() }

  /// Valid until the next call.
  /// - Parameter value: nil for who needs the length alone.
  mutating func join(
    _ record: SeparatedRecord, _ value: UnsafeRawBufferPointer?
  ) -> UnsafeRawBufferPointer {
    let count = record.byteCount
    if memory.count < count {
      memory.deallocate()
      memory = .allocate(byteCount: count + count / 4, alignment: 16)
    }
    let whole = UnsafeMutableRawBufferPointer(rebasing: memory[..<count])
    if let value { record.join(value, into: whole) }
    return UnsafeRawBufferPointer(whole)
  }
}
