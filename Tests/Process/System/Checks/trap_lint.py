"""Forbids two constructs that can end a process: trap_lint.py DEBUG_BUILD_FOLDER

Text patterns cannot see types, so this reads the symbols of a debug build. It has one object file for each source file,
in which typealiases are resolved and no check has been optimised away."""

import json
import pathlib
import re
import subprocess
import sys

CONVERSION = "a trapping conversion of a floating-point number; use those of Sources/Support/Base/Saturating.swift"
CLOSURE = "a Mutex of a bare closure, which each withLock wraps again until the stack overflows; put it in a struct"

# Int(Double) and its relatives are inlined even in a debug build, but leave their message behind.
MESSAGE = re.compile(rb" value cannot be converted to \w+ because")
CONVERTER = re.compile(r"Swift\.\w*Int\w*\.init<A where \w+: Swift\.BinaryFloatingPoint>\(\w+\)"
                       r"|^static Swift\.Duration\.[^(]+\(.*Swift\.Double\) ->")
BRACKETS = re.compile(r"\([^()<>\[\]]*\)|\[[^()<>\[\]]*\]|<[^()<>\[\]]*>")


def has_mutex_of_closure(symbol):
    # A local Mutex may leave only the name of its storage, _Cell.
    for rest in re.split(r"Synchronization\.(?:Mutex|_Cell)<", symbol.replace("->", "→"))[1:]:
        # Optionals and tuples convert their closures too. Collections and other generic types do not.
        while found := BRACKETS.search(rest):
            rest = rest.replace(found[0], found[0][1:-1] if found[0][0] == "(" else "")
        if "→" in rest.partition(">")[0]:
            return True
    return False


def findings(objects):
    """Pairs of an object file and what is wrong with it."""
    found = {(path, CONVERSION) for path in objects if MESSAGE.search(path.read_bytes())}
    listing = subprocess.check_output(["nm", "--print-file-name", "--no-sort", *objects], text=True, errors="replace")
    # Demangling is slow, so it gets only the functions from other modules and the names with a Mutex.
    lines = [line for line in listing.splitlines() if " U $s" in line or "Synchronization" in line]
    rows = [row.groups() for line in lines if (row := re.fullmatch(r"(.*):[\w ]+ (\$s\S+)", line))]
    mangled = sorted({name for _, name in rows})
    names = subprocess.check_output(["swift", "demangle"], input="\n".join(mangled), text=True).splitlines()
    verdicts = {key: CONVERSION if CONVERTER.search(name) else CLOSURE if has_mutex_of_closure(name) else None
                for key, name in zip(mangled, names, strict=True)}
    return found | {(pathlib.Path(path), verdicts[name]) for path, name in rows if verdicts[name]}


def main(build):
    root = pathlib.Path(__file__).resolve().parents[4]
    objects = {pathlib.Path(source).resolve(): listing.parent / pathlib.Path(outputs["object"]).name
               for listing in build.glob("*.build/output-file-map.json")
               for source, outputs in json.loads(listing.read_text()).items() if "object" in outputs}
    sources, problems = {}, []
    for source in root.glob("Sources/**/*.swift"):
        if source in objects and objects[source].exists():
            sources[objects[source]] = source
        else:
            problems.append((source, f"has no object file in {build}; build all targets first"))
    if sources:
        problems += [(sources[path], problem) for path, problem in findings(sources)]
    sys.exit("\n".join(f"{source.relative_to(root)}: {problem}" for source, problem in sorted(problems)) or None)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]))
