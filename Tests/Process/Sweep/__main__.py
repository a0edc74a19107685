"""Makes each file call and each creation of a thread fail, one run for each place and mode.
APUS_BUILD names the directory of the programs, if they are built already."""

import argparse
import random
import re
import sys
import time

from kit.contest import tally

from .places import DEPTH, MODES
from .runs import RIGHT, VERDICTS, WRONG, Runs, Wrong
from .stories import STORIES


def parse_arguments():
    parser = argparse.ArgumentParser(prog="scripts/test sweep --full", description=__doc__)
    parser.add_argument("stories", nargs="*", default=list(STORIES), metavar="STORY", help=f"default: {', '.join(STORIES)}")
    parser.add_argument("--list", action="store_true", help="print the places without failing them")
    parser.add_argument("--match", type=re.compile, default="", metavar="PATTERN", help="only places whose line in the list matches")
    parser.add_argument("--modes", nargs="+", choices=MODES, default=MODES[:2], help="default: once lasting")
    parser.add_argument("--distinct", action="store_true", help="leave out the places that an earlier story has had")
    parser.add_argument("--depth", type=int, default=DEPTH, help="the callers that tell places apart (default: %(default)s)")
    parser.add_argument("--limited", action="store_true", help="imitate a file system without hard links and RENAME_NOREPLACE")
    parser.add_argument("--seconds", type=float, default=float("inf"), help="run a sample that takes about this long")
    parser.add_argument("--seed", type=int, default=1, help="decides the order of the runs, and so the sample")
    parser.add_argument("--jobs", type=int, default=8, help="runs at once (default: %(default)s)")
    arguments = parser.parse_args()
    if unknown := set(arguments.stories) - set(STORIES):
        parser.error(f"there is no story {min(unknown)}")
    return arguments


def sweep(runs, places, arguments, deadline):
    """Returns the counts of the verdicts. However late it is, each job gets one run."""
    cases = [(mode, place) for place in places for mode in arguments.modes]
    # Unlike a shuffle, this keeps the order of the other places if timing or a new build adds one.
    cases.sort(key=lambda case: random.Random(f"{arguments.seed} {runs.name} {case[0]} {case[1].description}").random())

    def judge(index):
        return runs.judge(*cases[index]) if index < arguments.jobs or time.monotonic() < deadline else (None, "")

    return tally(judge, range(len(cases)), arguments.jobs)


def main():
    arguments = parse_arguments()
    end, seen, verdicts = time.monotonic() + arguments.seconds, set(), set()
    for index, name in enumerate(arguments.stories):
        began = time.monotonic()
        with Runs(name, arguments.depth, arguments.limited) as runs:
            try:
                places = [place for place in runs.find_places() if arguments.match.search(str(place)) and place not in seen]
            except Wrong as error:
                print(f"WRONG: {name}, without a fault\n{error}", flush=True)
                verdicts.add(WRONG)
                continue
            if arguments.distinct:
                seen.update(places)
            if arguments.list:
                print("".join(f"{name} {place}\n" for place in places), end="")
                continue
            counts = sweep(runs, places, arguments, began + (end - began) / (len(arguments.stories) - index))
        verdicts.update(counts)
        results = ", ".join(f"{counts[each]} {each}" for each in VERDICTS)
        print(f"{name}: {len(places)} places; {results}; {time.monotonic() - began:.0f} s", flush=True)
    return 0 if WRONG not in verdicts and (RIGHT in verdicts or arguments.list) else 1


sys.exit(main())
