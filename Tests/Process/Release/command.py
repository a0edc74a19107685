"""Runs everything that CI leaves out, with as many parts side by side as the cores can carry.
A part that has passed on the same sources is not run again, so the same command continues after an interrupt.

Some parts need root, and APUS_DISPOSABLE_HOST=1 to install packages. APUS_SEED sets the first random seed.
The results, the logs and the seed are in .build-release. Delete that folder to begin the checks of a new release.
The exit code is 1 if a part has failed, or else 3 if one is incomplete or has not run. A stated exception does not affect it."""

import argparse
import fcntl
import math
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from . import report
from .results import FAILED, Results
from .runner import run
from .schedule import Part, Schedule


def make_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="scripts/test release", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="only these; a group such as `faults` stands for all its parts")
    parser.add_argument("--list", action="store_true", help="print the parts with their results, estimates and commands")
    parser.add_argument("--remaining", action="store_true", help="also leave out the parts whose last run passed on other sources")
    parser.add_argument("--minutes", type=float, default=math.inf, help="start only the parts that are expected to end within this time")
    return parser


def named(names: list[str], catalogue: list[Part]) -> list[Part]:
    return [part for part in catalogue if any(f"{part.name}.".startswith(f"{name}.") for name in names)]


def with_builds(parts: list[Part], catalogue: list[Part]) -> list[Part]:
    """A build runs even if it has passed before, because only the build can tell whether its files are still current."""
    names = {name for part in parts for name in (part.name, *part.needs)}
    return [part for part in catalogue if part.name in names]


def main(words: list[str], root: Path, parts_for_seed: Callable[[int], list[Part]], cores: int) -> int:
    parser = make_parser()
    arguments = parser.parse_args(words)
    try:
        results = Results(root)
    except subprocess.CalledProcessError:
        parser.error("run this in a git clone, because the results are kept for each state of the sources")
    catalogue = parts_for_seed(results.seed())
    for name in arguments.parts:
        if not named([name], catalogue):
            parser.error(f"there is no part {name}: see scripts/test release --list")
    chosen = named(arguments.parts, catalogue) or [part for part in catalogue if not part.is_build]
    due = with_builds([part for part in chosen if not results.has_passed(part.name, arguments.remaining)], catalogue)
    # A build that has passed on these sources will find nothing to do.
    due = [replace(part, minutes=0) if results.has_passed(part.name) else part for part in due]
    shown = with_builds(chosen, catalogue)
    if arguments.list:
        report.print_list(shown, due, results, cores)
        return 0

    with (results.folder / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            parser.error("the release checks are already running in this clone, and a second run would overload the cores")
        print(f"expected on {cores} cores: {report.duration(due, cores)}; the logs are in {results.folder}")
        has_ended = run(Schedule(due, cores), root, results, arguments.minutes)
    report.print_summary(shown, catalogue, results)
    if not has_ended:
        print("interrupted; the same command continues from here", file=sys.stderr)
        return 130
    if any(result.outcome == FAILED for part in due if (result := results.last(part.name))):
        return 1
    return 0 if all(results.has_passed(part.name) for part in due) else 3
