"""What each part has shown so far, and on which sources."""

import hashlib
import json
import os
import re
import subprocess
import time
from dataclasses import asdict, dataclass
from pathlib import Path

from kit.skips import NOT_ON_ETCD

OK, EXCEPTION, INCOMPLETE, INTERRUPTED, FAILED = "ok", "exception", "incomplete", "interrupted", "FAILED"
# The skipped tests of pytest, the fault runs that proved nothing or missed a crash point, and the places that were too noisy.
OMISSIONS = re.compile(r"^(?:SKIPPED |void: |  hit .*, not: |seed \d+: not judged).*", re.MULTILINE)
# The next line says where the manual states it.
EXCEPTIONS = re.compile(r"^\S.*: stated exception \(.*\n.*", re.MULTILINE)
SOURCES = """git rev-parse 'HEAD^{tree}' && git diff --binary HEAD && git ls-files -z --others --exclude-standard | xargs -0r sha256sum &&
             echo "$APUS_BUILD $APUS_ETCD $APUS_PREVIOUS $APUS_SEED" """


@dataclass(frozen=True)
class Result:
    part: str
    outcome: str
    remarks: list[str]
    seconds: int
    logs: str
    commit: str
    sources: str

    @property
    def has_passed(self) -> bool:
        return self.outcome in (OK, EXCEPTION)

    def __str__(self) -> str:
        return f"{self.outcome}, {self.seconds} s"


def judge(exit_code: int, output: str) -> tuple[str, list[str]]:
    """Returns the outcome, and the lines of the output that qualify it."""
    omissions = [line for line in OMISSIONS.findall(output) if not line.endswith(tuple(NOT_ON_ETCD))]
    exceptions = EXCEPTIONS.findall(output)
    return FAILED if exit_code else INCOMPLETE if omissions else EXCEPTION if exceptions else OK, omissions + exceptions


def replace(file: Path, text: str) -> None:
    """Leaves the file as it was if the disk is full."""
    new = file.with_suffix(".new")
    new.write_text(text)
    new.replace(file)


class Results:
    """The folder .build-release of a clone. Results are only ever added."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.sources = self.present_sources()
        self.commit = self.shell("git rev-parse --short=8 HEAD").decode().strip() + ("-dirty" if self.shell("git status --porcelain") else "")
        self.folder = root / ".build-release"
        self.folder.mkdir(exist_ok=True)
        self.file = self.folder / "results.jsonl"
        self.file.touch()
        self.all = [Result(**json.loads(line)) for line in self.file.read_text().splitlines()]

    def shell(self, command: str) -> bytes:
        return subprocess.check_output(command, shell=True, cwd=self.root)

    def present_sources(self) -> str:
        return hashlib.sha256(self.shell(SOURCES)).hexdigest()[:12]

    def seed(self) -> int:
        """It outlasts a change of the sources, so that a fix meets the seed that has failed."""
        file = self.folder / "seed"
        if not file.exists():
            replace(file, f"{time.time():.0f}\n")
        return int(os.environ.get("APUS_SEED") or file.read_text())

    def add(self, part: str, outcome: str, remarks: list[str], seconds: int, logs: Path) -> Result:
        if outcome in (OK, EXCEPTION) and self.present_sources() != self.sources:
            outcome, remarks = INCOMPLETE, ["the sources have changed since the run began", *remarks]
        self.all.append(Result(part, outcome, remarks, seconds, str(logs), self.commit, self.sources))
        replace(self.file, "".join(json.dumps(asdict(result)) + "\n" for result in self.all))
        return self.all[-1]

    def last(self, part: str, on_any_sources: bool = False) -> Result | None:
        return next((each for each in reversed(self.all) if each.part == part and (on_any_sources or each.sources == self.sources)), None)

    def has_passed(self, part: str, on_any_sources: bool = False) -> bool:
        result = self.last(part, on_any_sources)
        return result is not None and result.has_passed

    def last_passed_on(self, part: str) -> str | None:
        return next((each.commit for each in reversed(self.all) if each.part == part and each.has_passed), None)
