package import ApusBase
import ApusHTTP

/// Amounts of a resource by stack, for `go tool pprof`.
package struct Profile {
  package typealias Measure = (name: String, unit: String)

  package struct Sample {
    /// Names of functions, the innermost first.
    let stack: [String]
    /// One for each of the profile's measures.
    let values: [Int]
    let thread: String?

    package init(_ stack: [String], _ values: [Int], thread: String? = nil) {
      (self.stack, self.values, self.thread) = (stack, values, thread)
    }
  }

  private let measures: [Measure]
  private let samples: [Sample]
  private let comment: String?
  /// The amount of the last measure that lies between two samples.
  var period = 1
  /// The time that the profile covers, up to now.
  var duration = Duration.zero

  package init(of measures: Measure..., samples: [Sample] = [], comment: String? = nil) {
    (self.measures, self.samples, self.comment) = (measures, samples, comment)
  }

  /// The message `Profile` of `proto/profile.proto` in google/pprof, compressed with gzip.
  package func encoded() -> Bytes {
    var (profile, strings) = (ProtobufWriter(), StringTable())
    for (field, measure) in measures.map({ (1, $0) }) + measures.suffix(1).map({ (11, $0) }) {
      profile.message(field) {  // sample_type, period_type
        $0.field(1, strings.index(of: measure.name))
        $0.field(2, strings.index(of: measure.unit))
      }
    }
    // A function has one location. The index of its name serves as the ID of both.
    for sample in samples {
      profile.message(2) { row in
        for name in sample.stack { row.field(1, strings.index(of: name)) }
        for value in sample.values { row.field(2, always: UInt64(clamping: value)) }
        guard let thread = sample.thread else { return }
        row.message(3) {  // label
          $0.field(1, strings.index(of: "thread"))
          $0.field(2, strings.index(of: thread))
        }
      }
    }
    let mapping: UInt64 = 1
    profile.message(3) {
      $0.field(1, mapping)
      $0.field(5, strings.index(of: "apus"))
      $0.field(7, true)  // has_functions, so that pprof does not look for the program
    }
    for name in Set(samples.lazy.flatMap(\.stack)) {
      let id = strings.index(of: name)
      profile.message(4) { location in
        location.field(1, id)
        location.field(2, mapping)
        location.message(4) { $0.field(1, id) }
      }
      profile.message(5) { function in
        function.field(1, id)
        function.field(2, id)
        // pprof demangles a name of C++ if it is also given as the system_name.
        if name.hasPrefix("_Z") { function.field(3, id) }
      }
    }
    let nanoseconds = Int64(clamping: duration.wholeNanoseconds)
    profile.field(9, signed: Int64(clamping: WallClock.now.wholeNanoseconds) - nanoseconds)
    profile.field(10, signed: nanoseconds)
    profile.field(12, UInt64(clamping: period))
    if let comment { profile.field(13, strings.index(of: comment)) }
    for string in strings.all { profile.field(6, always: string.utf8) }
    return profile.bytes.withUnsafeBytes { Gzip.compress($0) }
  }
}

private struct StringTable {
  private(set) var all = [""]
  private var indices: [String: UInt64] = [:]

  mutating func index(of string: String) -> UInt64 {
    if let known = indices[string] { return known }
    let index = UInt64(all.count)
    indices[string] = index
    all.append(string)
    return index
  }
}

extension ProtobufWriter {
  fileprivate mutating func message(_ number: Int, _ write: (inout ProtobufWriter) -> Void) {
    var nested = ProtobufWriter()
    write(&nested)
    field(number, always: nested.bytes)
  }
}
