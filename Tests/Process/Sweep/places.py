"""The places at which kit/shims/failing_calls.c can fail a call."""

import bisect
import dataclasses
import functools
import hashlib
import re
import shutil
import subprocess

MODES = ("once", "lasting", "same")
DEPTH = 6


@dataclasses.dataclass(frozen=True)
class Place:
    line: str  # as the shim has written it
    call: str
    path: str
    callers: tuple

    @property
    def id(self):
        """It holds for one build, because the line has addresses."""
        return hashlib.sha256(self.line.encode()).hexdigest()[:10]

    @property
    def description(self):
        return f"{self.call} {self.path} < {' < '.join(self.callers)}"

    def __str__(self):
        return f"{self.id} {self.description}"


def parse(text, program):
    """The distinct places in the shim's log, in the order of their first calls."""
    rows = {line: line.split("\t") for line in text.splitlines()}
    names = _functions({frame for _, _, frames in rows.values() for frame in frames.split()}, program)
    return [Place(line, call, path, tuple(map(names.get, frames.split()))) for line, (call, path, frames) in rows.items()]


def _functions(frames, program):
    addresses, symbols = _symbols(program)
    names = "\n".join(frame if "+" in frame or not symbols else symbols[bisect.bisect_left(addresses, int(frame, 16)) - 1]
                      for frame in frames)
    if shutil.which("swift"):
        names = subprocess.check_output(["swift", "demangle", "--simplified"], input=names, text=True)
    return dict(zip(frames, re.sub(r"\([\w:]*\)|specialized |static ", "", names).splitlines(), strict=True))


@functools.cache
def _symbols(program):
    """addr2line would take many seconds to read the debug information."""
    rows = re.findall(r"^(\w+) [tTW] (..\S+)$", subprocess.check_output(["nm", "-n", program], text=True), re.MULTILINE)
    return [int(address, 16) for address, _ in rows], [name for _, name in rows]
