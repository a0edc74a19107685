"""Puts etcd and Apus in the same random places, and fails if a client fares worse on Apus, apart from a stated exception.
APUS_BUILD names the directory of the programs, if they are built already."""

import argparse
import sys

from kit import PROGRAMS
from kit.contest import EXCEPTION, seeds, tally

from .comparison import NOT_JUDGED, PASSED, VERDICTS, compare
from .place import draw


def main():
    parser = argparse.ArgumentParser(prog="scripts/test places --full", description=__doc__)
    parser.add_argument("--seeds", type=seeds, nargs="+", required=True, metavar="FIRST[..LAST]", help="the places to run")
    parser.add_argument("--list", action="store_true", help="print the places without running them")
    parser.add_argument("--verbose", action="store_true", help="print the results of all clients")
    parser.add_argument("--jobs", type=int, default=4, help="places that run at once (default: %(default)s)")
    parser.add_argument("--rounds", type=int, choices=[1, 3, 5, 7], default=3,
                        help="the most rounds for a place with a difference (default: %(default)s)")
    parser.add_argument("--etcd", choices=sorted(PROGRAMS.keys() - {"apus"}), default="etcd35",
                        help="the release to compare with; APUS_ETCD adds others")
    arguments = parser.parse_args()
    places = {f"seed {seed}": draw(seed) for group in arguments.seeds for seed in group}
    if arguments.list:
        print("".join(f"{name}\n{place}" for name, place in places.items()), end="")
        return 0
    counts = tally(lambda name: compare(name, places[name], arguments.etcd, arguments.rounds, arguments.verbose),
                   places, arguments.jobs)
    print(", ".join(f"{each}: {counts[each]}" for each in VERDICTS))
    accepted = counts[PASSED] + counts[EXCEPTION]
    return 0 if accepted and accepted + counts[NOT_JUDGED] == len(places) else 1


sys.exit(main())
