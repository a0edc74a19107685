import ApusBase

/// A world that draws all chance from one seed.
protocol RandomWorld: AnyObject {
  var random: SeededGenerator { get set }
}

extension RandomWorld {
  func chance(_ part: Int, of whole: Int) -> Bool {
    part > 0 && Int.random(in: 0..<whole, using: &random) < part
  }

  /// Whether something happens now that does so `rate` times in 1,000 seconds: asked every 20 ms.
  func strikes(_ rate: Int) -> Bool { chance(rate * 20, of: 1_000_000) }

  func draw(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }

  /// Nanoseconds, most often well below `microseconds`.
  func delay(_ microseconds: Int) -> UInt64 {
    guard microseconds > 0 else { return 0 }
    let most = draw(0...3) == 0 ? microseconds : max(1, microseconds / 4)
    return UInt64(draw(0...most)) * 1000
  }
}
