import CApusSampler
import Glibc

/// Names the code of this process for people.
enum FunctionNames {
  /// Code without a symbol is named after its file. Addresses outside all code are left out.
  static func find(_ addresses: Set<UInt>) -> [UInt: String] {
    let places = addresses.map { (address: $0, code: apus_find_code($0)) }
    let symbols = SymbolTable.symbolsOfProgram(at: places.map(\.code.address))
    var names: [UInt: String] = [:]
    for (address, code) in places where code.file != nil {
      if let library = String(cString: code.file).split(separator: "/").last {
        names[address] = code.symbol.map { readable(String(cString: $0)) } ?? "[\(library)]"
      } else {
        names[address] = symbols[code.address].map(readable) ?? "[apus]"
      }
    }
    return names
  }

  private static func readable(_ symbol: String) -> String {
    guard let name = apus_demangle(symbol) else { return symbol }
    defer { free(name) }
    return shortened(String(cString: name))
  }

  /// Removes types and the compiler's remarks, with which a name often takes several lines.
  /// Swift's runtime offers no shorter form.
  static func shortened(_ name: String) -> String {
    var words: [Substring] = []
    var isInType = false
    for word in withoutBrackets(name).split(separator: " ") {
      if ["->", ":", "async", "throws", "from"].contains(word) { isInType = true }
      if word == "in" { isInType = false }
      if !isInType { words.append(word.drop { $0 == ":" }) }
      // All copies and parts of a function count as that function.
      let isCopy = words.suffix(2) == ["specialization", "of"]
      if isCopy || words.suffix(3) == ["partial", "function", "for"] { words = [] }
    }
    return words.isEmpty ? name : words.joined(separator: " ")
  }

  private static func withoutBrackets(_ name: String) -> String {
    var (result, rest, depth) = ("", name[...], 0)
    while let character = rest.first {
      var token = rest.prefix(1)
      if rest.hasPrefix("->") {
        token = rest.prefix(2)
      } else if character == "." {
        // An operator's name may have angle brackets.
        token = rest.prefix { ".<>=&".contains($0) }
        if !rest[token.endIndex...].hasPrefix(" infix") { token = rest.prefix(1) }
      }
      // A private name has the form `Type.(name in _HASH)`.
      if depth == 0, token == "(", result.last == "." {
        result += rest.dropFirst().prefix { $0 != " " }
      }
      if token == "(" || token == "<" { depth += 1 }
      if depth == 0 { result += token }
      if token == ")" || token == ">" { depth = max(0, depth - 1) }
      rest = rest[token.endIndex...]
    }
    return result
  }
}
