import ApusYAML

/// Adds and removes members in the text of a cluster.conf, if `members` is a block list. It changes
/// nothing else. The caller parses the result again before it uses it.
public enum ClusterFileEditor {
  /// The text with a member behind the others.
  ///
  /// - Throws: ``ConfigurationError`` with what to write by hand, if the list is not of that form.
  public static func adding(
    _ name: String, clientURL: String, peerURL: String, to text: String
  ) throws(ConfigurationError) -> String {
    let fields = [
      "- \(MemberKey.name.rawValue): \(name)", "  \(MemberKey.clientURL.rawValue): \(clientURL)",
      "  \(MemberKey.peerURL.rawValue): \(peerURL)",
    ]
    guard let list = MemberLines(text), let last = list.members.last else {
      throw ConfigurationError(
        "cannot edit the file, because `members` is not a block list with one entry below the "
          + "other; add this entry by hand and run the command again: {name: \(name), "
          + "client-url: \"\(clientURL)\", peer-url: \"\(peerURL)\"}")
    }
    var lines = list.lines
    lines.insert(
      contentsOf: fields.map { list.indentation + $0 + list.ending }, at: last.lines.upperBound)
    return lines.joined(separator: "\n")
  }

  /// The text without a member.
  ///
  /// - Throws: ``ConfigurationError`` if the list is not of that form.
  public static func removing(_ name: String, from text: String) throws(ConfigurationError)
    -> String
  {
    guard let list = MemberLines(text), let member = list.members.first(where: { $0.name == name })
    else { throw ConfigurationError("remove member \(name) from the file by hand") }
    var lines = list.lines
    lines.removeSubrange(member.lines)
    return lines.joined(separator: "\n")
  }

  /// Where each member stands.
  private struct MemberLines {
    /// Without "\n"; in files of Windows a "\r" stands at their ends.
    let lines: [String]
    let ending: String
    let indentation: String
    var members: [(name: String, lines: Range<Int>)] = []

    init?(_ text: String) {
      lines = text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        .map { String(Substring($0)) }
      ending = lines.first?.hasSuffix("\r") == true ? "\r" : ""
      guard let list = try? YAMLDocument.root(of: text)?[ClusterKey.members.rawValue]?.sequence
      else { return nil }
      let starts = list.map { $0.line - 1 }
      guard let first = starts.first, lines.indices.contains(first) else { return nil }
      indentation = String(lines[first].prefix { $0 == " " })
      let marker = indentation + "- "
      guard starts.allSatisfy({ lines.indices.contains($0) && lines[$0].hasPrefix(marker) })
      else { return nil }
      for (position, element) in list.enumerated() {
        guard let name = element[MemberKey.name.rawValue]?.text else { return nil }
        let limit = position + 1 < starts.count ? starts[position + 1] : lines.count
        members.append((name, starts[position]..<end(from: starts[position], limit: limit)))
      }
    }

    /// The member's lines are those that are indented further than its dash; remarks between members
    /// belong to what follows.
    private func end(from start: Int, limit: Int) -> Int {
      var end = start + 1
      while end < limit, lines[end].hasPrefix(indentation + " "),
        lines[end].contains(where: { !$0.isWhitespace })
      {
        end += 1
      }
      return end
    }
  }
}
