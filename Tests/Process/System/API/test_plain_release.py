"""Optimised builds without scripts/build's flags (`swift build -c release`) read requests right."""

import pathlib
import re
import subprocess

SOURCES = pathlib.Path(__file__).parents[4] / "Sources"
NEEDED = {
    "ApusBase": ["Bytes", "FieldOutput", "LeaseID", "NumberText", "ProtobufReader", "range", "withBuffer"],
    "StoreActor": ["PutOperation", "KVError"],
}

PROGRAM = """
import StoreActor

// A key, then prev_kv, ignore_value and ignore_lease (fields 4, 5 and 6), each alone and all together.
for flags: [UInt8] in [[4], [5], [6], [4, 5, 6]] {
  let request: [UInt8] = [0x0a, 1, 0x6b] + flags.flatMap { [$0 << 3, 1] }
  let put = try PutOperation(decoding: request)
  print(put.prevKv, put.ignoreValue, put.ignoreLease)
}
do { _ = try PutOperation(decoding: [0x0a, 9]) } catch { print(error) }
"""


def declaring(module, names):
    """The files of a module that declare these names, wherever they are. Whole modules would take minutes to optimise."""
    pattern = re.compile(rf"\b(?:struct|enum|typealias|func) (?:{'|'.join(names)})\b")
    return [file for file in SOURCES.glob(f"**/{module.removeprefix('Apus')}/**/*.swift") if pattern.search(file.read_text())]


def test_flags_of_a_put_survive_the_optimiser(tmp_path):
    """As modules of their own, for the fault is one between modules: see Sources/Support/Base/WithBuffer.swift."""

    def compile(*words):
        subprocess.run(["swiftc", "-O", "-swift-version", "6", "-I", tmp_path, *words], cwd=tmp_path, check=True)

    for module, names in NEEDED.items():
        compile(
            *("-wmo", "-parse-as-library", "-emit-library", "-static", "-emit-module"),
            *("-module-name", module, "-o", f"lib{module}.a", *declaring(module, names)),
        )
    (tmp_path / "main.swift").write_text(PROGRAM)
    compile("main.swift", "-L", tmp_path, "-lStoreActor", "-lApusBase", "-lm", "-o", "decode")
    output = subprocess.run([tmp_path / "decode"], capture_output=True, text=True, check=True).stdout
    assert output.splitlines() == [
        "true false false",
        "false true false",
        "false false true",
        "true true true",
        "truncated",
    ]


def test_no_value_leaves_a_buffer_as_a_result():
    """What the compiler gets wrong (see above) is not written anywhere else."""
    pattern = re.compile(r"with\w*(?:Bytes|Buffer\w*)(?:\(\w+: [^)]*\))? \{[^}\n]*-> Result<(?!Void\b)")
    found = [str(file) for file in SOURCES.rglob("*.swift") if pattern.search(file.read_text())]
    assert found == []
