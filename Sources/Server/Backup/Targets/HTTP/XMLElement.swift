import ApusBase
import CApusExpat

/// An element of an XML document, without its attributes.
struct XMLElement {
  /// S3's documents are four levels deep. The limit bounds the recursion that releases a tree.
  private static let depthMax = 32

  let name: String
  private var content = Bytes()
  private var children: [XMLElement] = []

  var text: String { String(decoding: content, as: UTF8.self) }

  subscript(name: String) -> XMLElement? { children.first { $0.name == name } }

  func all(_ name: String) -> [XMLElement] { children.filter { $0.name == name } }

  /// The root element; nil if the document is malformed.
  static func root(of document: Bytes) -> XMLElement? {
    guard let parser = XML_ParserCreate(nil) else { return nil }
    defer { XML_ParserFree(parser) }
    let builder = Builder(parser)
    XML_SetUserData(parser, Unmanaged.passUnretained(builder).toOpaque())
    XML_SetElementHandler(
      parser, { context, name, _ in Builder.from(context)?.begin(name) },
      { context, _ in Builder.from(context)?.end() })
    XML_SetCharacterDataHandler(parser) { context, start, count in
      Builder.from(context)?.append(UnsafeRawBufferPointer(start: start, count: Int(count)))
    }
    // While S3 completes an upload it sends blanks, which may precede the XML declaration.
    let status = document.drop { $0 <= UInt8(ascii: " ") }.withUnsafeBytes { bytes in
      XML_Parse(
        parser, bytes.baseAddress?.assumingMemoryBound(to: CChar.self), Int32(bytes.count), 1)
    }
    let root = builder.open[0].children.first
    return status == XML_STATUS_OK ? root : nil
  }

  private final class Builder {
    /// The elements that have not ended, below one that stands for the document.
    var open = [XMLElement(name: "")]
    private let parser: XML_Parser

    init(_ parser: XML_Parser) { self.parser = parser }

    static func from(_ context: UnsafeMutableRawPointer?) -> Builder? {
      context.map { Unmanaged<Builder>.fromOpaque($0).takeUnretainedValue() }
    }

    func begin(_ name: UnsafePointer<CChar>?) {
      open.append(XMLElement(name: name.map { String(cString: $0) } ?? ""))
      if open.count > XMLElement.depthMax { XML_StopParser(parser, 0) }
    }

    func append(_ bytes: UnsafeRawBufferPointer) { open[open.count - 1].content += bytes }

    func end() {
      let element = open.removeLast()
      open[open.count - 1].children.append(element)
    }
  }
}
