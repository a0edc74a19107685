import ApusBase

/// A record in either of the forms that a scan of ``RecordPart/stored`` yields.
public struct StoredRecord {
  /// An mvccpb.KeyValue that may lack its value.
  public let fields: UnsafeRawBufferPointer
  private let separated: SeparatedRecord?

  public init(_ stored: UnsafeRawBufferPointer) {
    separated = SeparatedRecord(stored)
    fields = separated?.fields ?? stored
  }

  /// Extends a CRC-32C by the whole record, without reading a value file.
  public func extend(_ crc: UInt32) -> UInt32 {
    separated?.extend(crc) ?? CRC32C.extend(crc, fields)
  }
}
