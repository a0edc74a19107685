import ApusBase
import ApusYAML

/// The text of a cluster.conf, and its nodes with their lines.
public enum ClusterFileText {
  private static let fileBytesMax = 1 << 20

  /// - Throws: ``ConfigurationError`` if it cannot be read, or has the wrong encoding.
  public static func read(_ path: String) throws(ConfigurationError) -> String {
    let bytes: Bytes
    do throws(SystemCallError) {
      bytes = try WholeFile.read(path, bytesMax: fileBytesMax)
    } catch {
      throw ConfigurationError("read \(path): \(SystemText.error(error.errno))")
    }
    guard let text = TextFile.decode(bytes) else {
      throw ConfigurationError("\(path): \(TextFile.wrongEncoding)")
    }
    return text
  }

  /// The document's root node; nil if there is none.
  ///
  /// - Throws: the mistake that keeps it from being YAML.
  static func compose(_ text: String) throws(YAMLFailure) -> YAMLNode? {
    if let line = lineIndentedByTab(text) {
      throw YAMLFailure(
        problem: ClusterFileProblem(
          line, "the line is indented with a tab, which YAML does not allow",
          instead: "spaces"))
    }
    do {
      return try YAMLDocument.root(of: text)
    } catch {
      throw YAMLFailure(problem: problem(of: error))
    }
  }

  private static func lineIndentedByTab(_ text: String) -> Int? {
    // "\r\n" is one character.
    let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
    let index = lines.firstIndex { line in
      line.prefix { $0 == " " || $0 == "\t" }.contains("\t")
        && line.contains { $0 != " " && $0 != "\t" }
    }
    return index.map { $0 + 1 }
  }

  private static func problem(of error: YAMLError) -> ClusterFileProblem {
    switch error.kind {
    case .duplicateKey(let key):
      return ClusterFileProblem(
        error.line, "`\(key)` appears twice", instead: "only one of the two")
    case .characters:
      return ClusterFileProblem(error.line, "not YAML: \(error.problem)", instead: "UTF-8 text")
    case .form:
      let place = error.context.map { " (\($0.text) in line \($0.line))" } ?? ""
      return ClusterFileProblem(
        error.line, "not YAML: \(error.text)\(place)", instead: advice(error.problem))
    }
  }

  private static func advice(_ problem: String) -> String? {
    switch problem {
    case "mapping values are not allowed in this context": "`key: value`, each key on its own line"
    case "could not find expected ':'": "`key: value`, with a space after the colon"
    case "did not find expected key", "did not find expected '-' indicator":
      "the same indentation as the lines around it"
    case "found character that cannot start any token": "the value in \"quotes\""
    default: nil
    }
  }
}

struct YAMLFailure: Error {
  let problem: ClusterFileProblem
}
