import ApusBase
import ApusCommandKit
import EtcdAPI
import Glibc

/// Prints the lines of `export`, so that ``KeyFileReader`` refuses them unless they are complete.
///
/// A process that is killed cannot say so. The last line therefore stays open until the end, and a
/// complete file needs no mark.
struct KeyFileWriter {
  private let console: Console
  /// The closing brace and the line end of the last line.
  private var withheld = Bytes()
  private var handled: [Int32] = []

  /// An empty file stands for an empty prefix, so a signal before the first page leaves an open brace.
  init(_ console: Console) {
    self.console = console
    guard !console.isOutputTerminal else { return }
    for number in [SIGHUP, SIGINT, SIGTERM] {
      let previous = signal(number) { number in
        _ = ("{" as StaticString).withUTF8Buffer { Glibc.write(STDOUT_FILENO, $0.baseAddress, 1) }
        signal(number, SIG_DFL)
        raise(number)
      }
      // Nil is SIG_DFL. An ignored signal must stay ignored.
      if previous == nil { handled.append(number) } else { signal(number, previous) }
    }
  }

  mutating func write(_ page: [Mvccpb_KeyValue]) {
    for number in exchange(&handled, with: []) { signal(number, SIG_DFL) }
    var text = withheld
    for pair in page { text += KeyLine.encode(pair) + [0x0a] }
    withheld = Bytes(text.suffix(2))
    text.removeLast(withheld.count)
    console.write(text)
  }

  func finish() { console.write(withheld) }

  /// The line is valid JSON, so that it passes through filters such as jq.
  func fail() {
    let line = JSONValue.object([.init(KeyLine.failureField, .string("the export has failed"))])
    console.write(withheld + line.encoded + [0x0a])
  }
}
