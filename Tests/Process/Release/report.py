"""Prints the list of the parts, and the summary of a run."""

import textwrap

from .results import FAILED, INTERRUPTED, OK, Results
from .schedule import ALONE, Part, expected_minutes

COLUMNS = "{:52} {:19} {:15}"
HEAD = COLUMNS.format("part", "on these sources", "last passed on")


def row(part: Part, results: Results) -> str:
    return COLUMNS.format(part.name, str(results.last(part.name) or "not run"), results.last_passed_on(part.name) or "-")


def duration(parts: list[Part], cores: int) -> str:
    hours, minutes = divmod(round(expected_minutes(parts, cores)), 60)
    return f"{hours} h {minutes} min"


def print_list(parts: list[Part], due: list[Part], results: Results, cores: int) -> None:
    print(f"{HEAD} minutes  cores  command")
    for part in parts:
        print(f"{row(part, results)} {part.minutes:7.1f}  {'all' if part.weight == ALONE else part.weight:>5}  {part.command}")
    print(f"expected on {cores} cores: {duration(parts, cores)} in all, and {duration(due, cores)} for what is left")


def print_summary(parts: list[Part], catalogue: list[Part], results: Results) -> None:
    print(f"\n{HEAD}".rstrip())
    for part in parts:
        print(row(part, results).rstrip())
        result = results.last(part.name) or results.last(part.name, on_any_sources=True)
        if result and result.outcome != OK:
            print(textwrap.indent("\n".join([*result.remarks, f"see {result.logs}"]), "    "))
        for earlier in results.all:
            if earlier.part == part.name and earlier.outcome in (FAILED, INTERRUPTED) and earlier is not result:
                print(f"    {earlier.outcome.lower()} earlier on {earlier.commit}: see {earlier.logs}")
    names = [part.name for part in catalogue if not part.is_build]
    here = set(filter(results.has_passed, names))
    elsewhere = {name for name in names if results.has_passed(name, on_any_sources=True)} - here
    print(f"{len(here)} of all {len(names)} parts have passed on these sources, and {len(elsewhere)} more on others")
