"""Finds the places in the Swift source where a slip can be planted, and puts each behind a switch."""

import collections
import dataclasses
import itertools
import pathlib
import re
from collections.abc import Iterator

GUARDING_CODE = [
    "RaftActor/Core", "RaftActor/WAL", "RaftActor/LogWriter.swift", "StoreActor/Auth", "StoreActor/Lease", "StoreActor/MVCC",
    "StoreActor/State", "Server/Storage", "Server/DataDirectory", "Server/Integrity", "Server/Bootstrap/Rejoining",
    "Server/Bootstrap/Loading/StorageLoader.swift", "Server/Bootstrap/Loading/StorageLoader+Force.swift",
    "Server/Backup/Archiver/SnapshotUpload.swift",
    "Server/Backup/Format", "Server/Backup/Replay", "Server/Backup/Targets/Folder", "Server/ClientAPI/Auth",
    "Server/PeerTransport/Snapshots", "Support/Base/Files", "Support/TLS/Engine/ChainVerifier.swift", "Tools/SnapshotCommands",
    "Tools/apusctl/Commands/SnapshotCommand.swift"]
GUARD, COMPARISON, SYNC, ERROR = "dropped guard", "shifted comparison", "dropped sync", "swallowed error"

COMMENT_OR_STRING = re.compile(r'//[^\n]*|""".*?"""|#".*?"#|"(?:\\\((?:[^()\n]|\((?:[^()\n]|\([^()\n]*\))*\))*\)|\\.|[^"\\\n])*"', re.DOTALL)
SYNCS = re.compile(r"\b(fsync|fdatasync|sync|syncData|syncName|syncTail|syncDirectory|sealAfterBulkLoad)\(|flush\(sync: (?!false)")
REFUSAL = re.compile(r"\s*(throw\b|return (false\b|X509_V_ERR|fail\()|obstacle = )")
CHECKS = re.compile(r"\b(check(?!ed)|require|validate|verify)\w*\(")
# A boundary decides a result for these. For a time or a size, it only decides when work is done.
POSITIONS = re.compile(r"index|term\b|revision|commit|quorum|applied|match", re.IGNORECASE)
# Without these conditions, the code mostly does the same with more work.
SHORTCUT = re.compile(r"!?[\w.]+\.isEmpty|[\w.]+ > 0")
SHIFTED = {" < ": " <= ", " <= ": " < ", " > ": " >= ", " >= ": " > "}


@dataclasses.dataclass(frozen=True)
class Slip:
    # It does not contain the line number, so that it survives edits elsewhere in the file.
    name: str
    kind: str
    path: str
    line: int
    span: tuple[int, int]
    # What replaces that span. NUMBER stands for the slip's number, and CODE for the original.
    template: str


Place = tuple[tuple[int, int], str, str]


def find(sources: pathlib.Path) -> list[Slip]:
    slips, seen = [], collections.Counter[str]()
    for place in GUARDING_CODE:
        for file in sorted((sources / place).rglob("*.swift")) if (sources / place).is_dir() else [sources / place]:
            text, path, last = file.read_text(), str(file.relative_to(sources)), (0, 0)
            code = COMMENT_OR_STRING.sub(blank, text)
            places = [*in_conditions(code, text), *in_statements(code, text), *in_expressions(code)]
            for span, kind, template in sorted(places, key=lambda place: (place[0][0], -place[0][1], place[1])):
                if span[0] < last[1] and span != last:
                    continue
                last, name = span, f"{file.name}: {kind}: {' '.join(text[slice(*span)].split())[:90]}"
                seen[name] += 1
                slips.append(Slip(name + f" #{seen[name]}" * (seen[name] > 1), kind, path, text.count("\n", 0, span[0]) + 1, span, template))
    return slips


def blank(match: re.Match[str]) -> str:
    return re.sub(r"[^\n]", " " if match[0].startswith("//") else "_", match[0])


def in_statements(code: str, text: str) -> Iterator[Place]:
    for match in re.finditer(r"(?<![=,(\[])\n *(try [\w.?]+\(.*\))$", code, re.MULTILINE):
        is_result = re.search(r"-> [^{}]*\{$", code[max(0, match.start() - 120):match.start()])
        if is_result or match[1].count("(") != match[1].count(")") or "{" in match[1]:
            continue
        if SYNCS.search(match[1]):
            yield match.span(1), SYNC, "if !slip(NUMBER) { CODE }"
        if SYNCS.search(match[1]) or CHECKS.search(match[1]):
            # A test reaches this slip only if the statement throws. A `catch` would lose the error's type within a closure.
            yield match.span(1), ERROR, ("do { var threw = true; defer { if threw { _ = slip(NUMBER) } }; "
                                         f"if isOn(slip: NUMBER) {{ _ = try? {text[match.start(1) + 4:match.end(1)]} }} else {{ CODE }}; threw = false }}")


def in_expressions(code: str) -> Iterator[Place]:
    """Syncs that share their line with other code."""
    for match in re.finditer(r"(?:\{|\bin) (try [\w.?]+\([^{}\n]*\)) \}", code):
        if SYNCS.search(match[1]):
            yield match.span(1), SYNC, "if !slip(NUMBER) { CODE }"
    for match in re.finditer(r"\b(fsync|fdatasync|mdb_env_sync)\([^()]*\)", code):
        yield match.span(), SYNC, "(slip(NUMBER) ? 0 : CODE)"


def in_conditions(code: str, text: str) -> Iterator[Place]:
    for keyword in re.finditer(r"(?<![#\w.(])(guard|if|while) ", code):
        rest, is_guard = outermost(code[keyword.end():keyword.end() + 1000]), keyword[1] == "guard"
        stop = re.search(r"\belse\b" if is_guard else r"\{", rest)
        if not stop:
            continue
        clauses = list(re.finditer(r"[^,\s](?:[^,]*[^,\s])?", rest[:stop.start()]))
        refuses = keyword[1] == "if" and REFUSAL.match(code, keyword.end() + stop.end())
        for clause in clauses:
            span = keyword.end() + clause.start(), keyword.end() + clause.end()
            condition = code[slice(*span)]
            if re.match(r"(let|var|case)\b|#", condition) or SHORTCUT.fullmatch(condition):
                continue
            if is_guard or refuses and clause is clauses[-1]:
                yield span, SYNC if SYNCS.search(condition) else GUARD, f"(slip(NUMBER) ? {str(is_guard).lower()} : (CODE))"
            if "\n" not in condition and POSITIONS.search(condition) and (sign := re.search("|".join(SHIFTED), condition)):
                shifted = text[span[0]:span[0] + sign.start()] + SHIFTED[sign[0]] + text[span[0] + sign.end():span[1]]
                yield span, COMPARISON, f"(slip(NUMBER) ? ({shifted}) : (CODE))"


def outermost(code: str) -> str:
    """Replaces what is inside brackets by underscores."""
    depth, result = 0, ""
    for character in code:
        depth -= character in ")]}"
        result += "_" if depth > 0 else character
        depth += character in "([{"
    return result


def plant(text: str, numbered: list[tuple[int, Slip]]) -> str:
    """The text of one file, in which `slip(N)` decides at run time whether slip N happens. It has the same lines."""
    for span, group in itertools.groupby(sorted(numbered, key=lambda pair: pair[1].span, reverse=True), lambda pair: pair[1].span):
        code = text[slice(*span)]
        for number, slip in group:
            code = slip.template.replace("NUMBER", str(number)).replace("CODE", code)
        text = text[:span[0]] + code + text[span[1]:]
    return text
