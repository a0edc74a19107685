"""The lint depends on what the compiler leaves in object files, so it is checked with the installed compiler."""

import subprocess

from .trap_lint import CLOSURE, CONVERSION, findings

SAMPLES = {
    "func f(x: Double) -> Int { Int(x) }": CONVERSION,
    "func f(x: Duration) -> UInt64 { .init(x / x) }": CONVERSION,
    "func f(x: [Float]) -> [UInt8] { x.map(UInt8.init) }": CONVERSION,
    "func f(x: Double) -> Int128 { Int128(x) }": CONVERSION,
    "func f<T: BinaryInteger>(x: Double) -> T { T(x) }": CONVERSION,
    "func f(x: some BinaryFloatingPoint) -> Int { Int(x) }": CONVERSION,
    "func f(x: Double) -> Duration { .seconds(x) }": CONVERSION,
    "func f(x: Double) -> Duration { .milliseconds(x) }": CONVERSION,
    "func f(x: Duration) -> Duration { x * 1.5 }": CONVERSION,
    "func f(x: Duration) -> Duration { x / 1.5 }": CONVERSION,
    "private let m = Mutex<(@Sendable () -> [Int])?>(nil)": CLOSURE,
    "typealias F = @Sendable (Set<Int>) -> Int; let m = Mutex<F?>(nil)": CLOSURE,
    "private static let m = Mutex({ @Sendable in true })": CLOSURE,
    "let m = Mutex<(Int, () -> Int)?>(nil)": CLOSURE,
    "func f() { let m = Mutex<() -> UInt8>({ 1 }); _ = m.withLock { $0() } }": CLOSURE,
    "func f(x: Double) -> Int? { Int(exactly: x) }": None,
    "func f<T: BinaryInteger>(x: Double) -> T? { T(exactly: x) }": None,
    "func f(x: Int32) -> Double { Duration.seconds(Int(x)) * 2 / .seconds(1) }": None,
    "struct S { var f: (() -> Int)? }; let m = Mutex(S())": None,
    "let m = Mutex<[@Sendable () -> Int]>([])": None,
    "func f(m: borrowing Mutex<Int>, g: () -> Int) -> Int { g() }": None,
}


def test_it_finds_each_form_and_nothing_else(tmp_path):
    texts = {tmp_path / f"Sample{number}.o": text for number, text in enumerate(SAMPLES)}
    for path, text in texts.items():
        path.with_suffix(".swift").write_text(f"import Synchronization\nfinal class {path.stem} {{ {text} }}\n")
    # The flags are those of the debug build in CI. With them, the first file gets code that the whole module shares.
    (tmp_path / "Shared.swift").touch()
    subprocess.run(["swiftc", "-c", "-gnone", "-enable-testing", "-wmo", "-num-threads", "1", "-module-name", "Samples",
                    "Shared.swift", *tmp_path.glob("Sample*.swift")], cwd=tmp_path, check=True)
    assert {(texts[path], problem) for path, problem in findings(texts)} == {row for row in SAMPLES.items() if row[1]}
