// Runs a target under libFuzzer (https://llvm.org/docs/LibFuzzer.html). Only scripts/fuzz links that
// library, so its functions are looked up at run time, and every build compiles this file.

import ApusBase
import ArgumentParser
import Glibc

/// The last byte of an input seeds the target's random choices, so that a file reproduces them.
enum GuidedRun {
  private typealias Words = UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>
  private typealias Test = @convention(c) (UnsafePointer<UInt8>?, Int) -> Int32
  private typealias Driver =
    @convention(c) (UnsafeMutablePointer<Int32>, UnsafeMutablePointer<Words?>, Test) -> Int32
  fileprivate typealias Mutation = @convention(c) (UnsafeMutablePointer<UInt8>, Int, Int) -> Int

  // libFuzzer calls back on one thread, and without a context.
  nonisolated(unsafe) fileprivate static var type: (any FuzzTarget.Type)?
  /// It is created at the first input, so that the store's signal handlers precede libFuzzer's.
  nonisolated(unsafe) fileprivate static var target = type?.init()
  fileprivate static let mutate = unsafeBitCast(dlsym(nil, "LLVMFuzzerMutate"), to: Mutation.self)

  static func writeCorpus(of type: any FuzzTarget.Type, to folder: String) throws {
    defer { type.removeFiles() }
    let corpus = type.corpus
    for number in 0..<max(32, corpus.count) {
      try WholeFile.write(
        corpus[number % corpus.count] + [UInt8(truncatingIfNeeded: number)],
        to: "\(folder)/sample-\(number)")
    }
  }

  static func run(_ type: any FuzzTarget.Type, arguments: [String]) throws {
    guard let driver = dlsym(nil, "LLVMFuzzerRunDriver") else {
      throw ValidationError("this program was built without libFuzzer; use scripts/fuzz")
    }
    Self.type = type
    atexit { GuidedRun.type?.removeFiles() }
    var words: [UnsafeMutablePointer<CChar>?] = (["fuzz"] + arguments).map { strdup($0) }
    var count = Int32(words.count)
    let status = words.withUnsafeMutableBufferPointer { words in
      var start = words.baseAddress
      return unsafeBitCast(driver, to: Driver.self)(&count, &start, { testOneInput($0, $1) })
    }
    throw ExitCode(status)
  }
}

@_cdecl("LLVMFuzzerTestOneInput")
public func testOneInput(_ data: UnsafePointer<UInt8>?, _ count: Int) -> Int32 {
  var input = Bytes(UnsafeBufferPointer(start: data, count: count))
  var random = SeededGenerator(seed: UInt64(input.popLast() ?? 0))
  GuidedRun.target?.read(input, &random)
  return 0
}

/// Half of the changes are our own, because libFuzzer rarely writes the limits of a number's type.
@_cdecl("LLVMFuzzerCustomMutator")
public func mutateInput(
  _ data: UnsafeMutablePointer<UInt8>, _ count: Int, _ capacity: Int, _ seed: UInt32
) -> Int {
  var mutator = Mutator(seed: UInt64(seed))
  guard mutator.draw(0...1) == 0 else { return GuidedRun.mutate(data, count, capacity) }
  let changed = mutator.mutate([Bytes(UnsafeBufferPointer(start: data, count: count))])
  data.update(from: changed, count: min(changed.count, capacity))
  return min(changed.count, capacity)
}
