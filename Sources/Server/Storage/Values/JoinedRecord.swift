import ApusBase

/// Memory in which a reader puts separated records together, one at a time.
struct JoinedRecord: ~Copyable {
  private var memory = UnsafeMutableRawBufferPointer(start: nil, count: 0)

  deinit { memory.deallocate() }

  /// Valid until the next call.
  mutating func join(_ parts: RecordParts) -> UnsafeRawBufferPointer {
    guard !parts.value.isEmpty else { return parts.head }
    let whole = room(for: parts)
    var output = FieldOutput(whole)
    parts.write(to: &output)
    return UnsafeRawBufferPointer(whole)
  }

  mutating func join(_ parts: RecordParts, reading part: RecordPart) -> UnsafeRawBufferPointer {
    part == .whole ? join(parts) : joinEdges(parts)
  }

  /// Like `join`, but leaves the value's bytes undefined.
  private mutating func joinEdges(_ parts: RecordParts) -> UnsafeRawBufferPointer {
    guard !parts.value.isEmpty else { return parts.head }
    let whole = room(for: parts)
    var output = FieldOutput(whole)
    output.raw(parts.head)
    output.lengthPrefix(5, parts.value.count)
    UnsafeMutableRawBufferPointer(rebasing: whole.suffix(parts.tail.count))
      .copyMemory(from: parts.tail)
    return UnsafeRawBufferPointer(whole)
  }

  private mutating func room(for parts: RecordParts) -> UnsafeMutableRawBufferPointer {
    let count = parts.byteCount
    if memory.count < count {
      memory.deallocate()
      memory = .allocate(byteCount: count + count / 4, alignment: 16)
    }
    return UnsafeMutableRawBufferPointer(rebasing: memory[..<count])
  }
}
