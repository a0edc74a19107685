import FoundationEssentials
import SwiftProtobuf

/// Refuses a message in which the number of an enum needs more than 32 bits, as etcd's gateway does.
///
/// swift-protobuf 1.39 reads such a number from JSON (`JSONScanner.nextEnumValue`). To encode it, it
/// measures 32 bits (`BinaryEncodingSizeVisitor`) but writes all 64, beyond the end of its buffer.
struct EnumRangeCheck: Visitor {
  // By default, repeated fields are passed to these two functions element by element.
  func visitSingularEnumField<E: Enum>(value: E, fieldNumber: Int) throws {
    guard Int32(exactly: value.rawValue) != nil else { throw JSONDecodingError.numberRange }
  }

  mutating func visitSingularMessageField<M: Message>(value: M, fieldNumber: Int) throws {
    try value.traverse(visitor: &self)
  }

  func visitMapField<Key, Value>(
    fieldType: _ProtobufEnumMap<Key, Value>.Type, value: _ProtobufEnumMap<Key, Value>.BaseType,
    fieldNumber: Int
  ) throws where Value.RawValue == Int {
    for each in value.values { try visitSingularEnumField(value: each, fieldNumber: fieldNumber) }
  }

  mutating func visitMapField<Key, Value>(
    fieldType: _ProtobufMessageMap<Key, Value>.Type,
    value: _ProtobufMessageMap<Key, Value>.BaseType, fieldNumber: Int
  ) throws {
    for each in value.values { try each.traverse(visitor: &self) }
  }

  // The other fields hold no enums.
  func visitSingularDoubleField(value: Double, fieldNumber: Int) {}
  func visitSingularInt64Field(value: Int64, fieldNumber: Int) {}
  func visitSingularUInt64Field(value: UInt64, fieldNumber: Int) {}
  func visitSingularBoolField(value: Bool, fieldNumber: Int) {}
  func visitSingularStringField(value: String, fieldNumber: Int) {}
  func visitSingularBytesField(value: Data, fieldNumber: Int) {}
  func visitUnknown(bytes: Data) {}
  func visitMapField<Key, Value: MapValueType>(
    fieldType: _ProtobufMap<Key, Value>.Type, value: _ProtobufMap<Key, Value>.BaseType,
    fieldNumber: Int
  ) {}
}
