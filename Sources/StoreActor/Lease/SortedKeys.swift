import ApusBase

/// A set of keys in byte order: the keys that are attached to one lease.
///
/// The keys are held in sorted chunks, so that an insertion moves only the keys of one chunk.
struct SortedKeys: Sendable {
  private static let keysPerChunkMax = 256

  /// No chunk is empty, and each chunk's keys precede those of the next.
  private var chunks: [[Bytes]] = []

  var first: Bytes? { chunks.first?.first }
  var last: Bytes? { chunks.last?.last }
  var all: [Bytes] { Array(chunks.joined()) }

  /// Visits the keys in order. Unlike ``all``, it does not copy the list.
  @inline(__always)
  func visit(_ body: (UnsafeRawBufferPointer) -> Void) {
    for chunk in chunks {
      for index in chunk.indices { chunk[index].withUnsafeBytes(body) }
    }
  }

  /// The smallest key that does not precede `bound`.
  func first(from bound: Bytes) -> Bytes? {
    position(from: bound).map { chunks[$0.chunk][$0.offset] }
  }

  mutating func insert(_ key: Bytes) {
    guard let end = chunks.last?.count else { return chunks = [[key]] }
    let (chunk, offset) = position(from: key) ?? (chunks.count - 1, end)
    guard offset == chunks[chunk].count || chunks[chunk][offset] != key else { return }
    chunks[chunk].insert(key, at: offset)
    guard chunks[chunk].count > Self.keysPerChunkMax else { return }
    let upper = Array(chunks[chunk].suffix(Self.keysPerChunkMax / 2))
    chunks[chunk].removeLast(upper.count)
    chunks.insert(upper, at: chunk + 1)
  }

  mutating func remove(_ key: Bytes) {
    guard let (chunk, offset) = position(from: key), chunks[chunk][offset] == key else { return }
    chunks[chunk].remove(at: offset)
    if chunks[chunk].isEmpty { chunks.remove(at: chunk) }
  }

  private func position(from bound: Bytes) -> (chunk: Int, offset: Int)? {
    let chunk = chunks.indices.partitionPoint { chunks[$0].last?.precedes(bound) == true }
    guard chunk < chunks.count else { return nil }
    let keys = chunks[chunk]
    return (chunk, keys.indices.partitionPoint { keys[$0].precedes(bound) })
  }
}
