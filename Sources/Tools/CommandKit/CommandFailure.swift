// How a command fails.

/// An exit code and what to say about it.
public struct CommandFailure: Error, Equatable {
  /// The exit codes of etcd's tools.
  public enum Code {
    public static let error: Int32 = 1
    public static let badConnection: Int32 = 2
    public static let invalidInput: Int32 = 3
    public static let badFeature: Int32 = 4
    public static let interrupted: Int32 = 5
    public static let badArguments: Int32 = 128
  }

  public let code: Int32
  /// Printed after `Error: `; nil if all has been said.
  public var message: String?
  /// A line that is printed before the message as it stands.
  public var notice: String?

  public init(_ code: Int32, _ message: String?, notice: String? = nil) {
    self.code = code
    self.message = message
    self.notice = notice
  }

  /// The same failure, with another sentence after its message.
  public func adding(_ sentence: String) -> CommandFailure {
    CommandFailure(code, message.map { "\($0). \(sentence)" }, notice: notice)
  }

  public static func badArguments(_ message: String) -> CommandFailure {
    CommandFailure(Code.badArguments, message)
  }
}
