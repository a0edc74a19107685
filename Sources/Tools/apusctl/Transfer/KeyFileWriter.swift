import ApusBase
import ApusCommandKit
import EtcdAPI

/// Prints the lines of `export`, so that ``KeyFileReader`` refuses them unless they are complete.
///
/// A process that is killed cannot say so. The last line therefore stays open until the end, and a
/// complete file needs no mark.
struct KeyFileWriter {
  private let console: Console
  /// The closing brace and the line end of the last line.
  private var withheld = Bytes()

  init(_ console: Console) { self.console = console }

  mutating func write(_ page: [Mvccpb_KeyValue]) {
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
