"""Finds out which tests reach each slip, and runs those with the slip."""

import contextlib
import dataclasses
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import time

from .checkout import CHECKOUT, PROGRAMS
from .slips import SYNC
from .switch import FOLDER, NONE, Switch

UNIT_TESTS = [str(PROGRAMS / "ApusPackageTests.xctest"), "--testing-library", "swift-testing"]
PYTEST = [sys.executable, "-m", "pytest", "-m", "not extended and not alone", "-c", "Tests/Process/pytest.ini", "--rootdir", "."]
PROCESS_TESTS = [f"Tests/Process/{path}" for path in (
    "Sweep", "Mutants/stories.py", "System/Access", "System/Backup", "System/Storage", "System/TLS", "System/Tools/test_apusutl.py",
    "System/Migration/test_directory_plans.py", "System/Migration/test_takeover.py", "System/Migration/test_way_back.py",
    "System/Cluster/test_last_copy.py")]
ENVIRONMENT = os.environ | {"APUS_BUILD": str(PROGRAMS), "APUS_SLIPS": str(FOLDER)}


@dataclasses.dataclass(frozen=True)
class Test:
    """A suite of unit tests, or one process test."""

    name: str
    seconds: float
    reached: frozenset[str]

    @property
    def is_unit(self) -> bool:
        return "::" not in self.name


def run(command: list[str], seconds: float, **variables: str) -> tuple[bool, str]:
    """Whether the command succeeds in time, and its output. Nothing that it has started outlives it."""
    log = FOLDER / "switches" / f"{os.getpid()}.log"
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=CHECKOUT, env=ENVIRONMENT | variables | {"SWIFT_BACKTRACE": "enable=no"},
                                   stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(seconds)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    return process.wait() == 0, log.read_text(errors="replace")


def suites() -> list[str]:
    """A test outside any suite counts as a suite."""
    listed = subprocess.check_output([*UNIT_TESTS, "--list-tests"], text=True)
    return sorted({re.split(r"[/(]", line)[0] for line in listed.splitlines()})


def unit_command(suite: str) -> list[str]:
    return [*UNIT_TESTS, "--filter", f"^{re.escape(suite)}[/(]"]


def survey_suite(suite: str, names: list[str]) -> Test:
    switch, began = Switch(), time.monotonic()
    passes, output = run(unit_command(suite), 600)
    if not passes:
        print(f"{suite} fails without a slip, and is left out:\n{output[-1000:]}")
    return Test(suite, time.monotonic() - began, frozenset(names[number] for number in switch.reached() if passes))


def survey_processes(names: list[str], minutes: float) -> list[Test]:
    """The results are kept, so a later run surveys only the tests that are new. To survey all again, delete the file."""
    survey = FOLDER / "survey.jsonl"
    survey.touch()
    (FOLDER / "names.json").write_text(json.dumps(names))
    Switch()
    run([*PYTEST, "-p", "Mutants.plugin", "-n", "3", "--dist", "worksteal", *PROCESS_TESTS], minutes * 60,
        APUS_SURVEY=str(survey), PYTHONPATH="Tests/Process")
    rows = map(json.loads, survey.read_text().splitlines())
    return [Test(row["test"], row["seconds"], frozenset(row["reached"])) for row in rows if exists(row["test"])]


def exists(test: str) -> bool:
    file, *_, function = test.split("[")[0].split("::")
    return (CHECKOUT / file).exists() and f"def {function}(" in pathlib.Path(CHECKOUT, file).read_text()


def catcher(number: int, name: str, tests: list[Test], seconds: float) -> str | None:
    """The first test that fails with this slip. The unit tests and the process tests each get that many seconds."""
    prefix = name.split(":")[0] + ":"

    def best(is_unit: bool) -> list[Test]:
        # A test that reaches much of the slip's file in little time is probably about that file.
        ranked = sorted((test for test in tests if test.is_unit == is_unit),
                        key=lambda test: -sum(other.startswith(prefix) for other in test.reached) ** 3 / (test.seconds + 1))
        if f": {SYNC}: " in name:
            # Few other tests can see a missing sync.
            ranked.sort(key=lambda test: not re.search("/Sweep/|/stories.py", test.name))
        chosen, left = list[Test](), seconds
        for test in ranked:
            if left > 0 and (test.seconds <= left or not chosen):
                chosen.append(test)
                left -= test.seconds + 0.1
        return chosen

    def catches(command: list[str], limit: float) -> bool:
        """A busy machine fails tests too, so the command must pass without the slip, and fail again with it."""
        switch.set(NONE)
        passes = run(command, limit)[0]
        switch.set(number)
        return passes and not run(command, limit)[0]

    switch = Switch(number)
    for test in best(is_unit=True):
        command, limit = unit_command(test.name), 10 + 3 * test.seconds
        if not run(command, limit)[0] and catches(command, limit):
            return test.name
    if chosen := best(is_unit=False):
        limit = 60 + 3 * sum(test.seconds for test in chosen)
        passes, output = run([*PYTEST, "-xv", *(test.name for test in chosen)], limit)
        started = re.findall(r"^Tests/\S+::.*?(?= PASSED| FAILED| ERROR| SKIPPED| ?$)", output, re.MULTILINE)
        if not passes and started and catches([*PYTEST, started[-1]], limit):
            return started[-1]
    return None
