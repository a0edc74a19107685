public import ApusCommandKit

/// Decides whether a command goes on when its result may lack writes.
public struct LossPolicy {
  public static let flag = FlagSpec.toggle(
    "accept-loss", "go on even if writes may be lost, as when the member's WAL cannot be read")

  private let isAccepted: Bool
  private let console: Console

  /// - Parameter isAccepted: the default of ``flag``.
  public init(_ call: Invocation, isAccepted: Bool = false) {
    self.isAccepted =
      call.flags.isSet(Self.flag.name) ? call.flags.bool(Self.flag.name) : isAccepted
    console = call.console
  }

  /// Warns of `loss` if it is accepted, and fails otherwise.
  ///
  /// - Parameter remedy: a sentence that says how to avoid the loss.
  public func admit(_ loss: String, remedy: String) throws(CommandFailure) {
    guard !isAccepted else { return console.printError("Warning: \(loss)") }
    throw CommandFailure(
      CommandFailure.Code.error,
      "\(loss). Nothing was written. \(remedy). To go on all the same, add --\(Self.flag.name)")
  }
}
