/// Why a data directory cannot be used. The text says what to do.
public struct StorageError: Error, Equatable, CustomStringConvertible {
  public let description: String

  public init(_ description: String) { self.description = description }
}
