"""Runs recovery procedures on etcd and on Apus, and fails if one ends better on etcd, apart from a stated exception.
Without plans or seeds, it runs all named plans."""

import argparse
import inspect
import sys
import textwrap
import time

from kit import PROGRAMS
from kit.contest import seeds, tally

from .comparison import NEITHER, ONLY_ETCD, VERDICTS, judge, run
from .deployment import TIMEOUT
from .plans import NAMED, PROCEDURES, draw, parse, variants


def print_catalogue() -> None:
    for name, procedure in PROCEDURES.items():
        print(name, *(f"{option}={'|'.join(values)}" for option, values in variants(name).items()))
        print(textwrap.indent(inspect.getdoc(procedure) or "", "    "), end="\n\n")
    for name, plan in NAMED.items():
        print(f"{name:36}{plan}")


def compare(name: str, plan: str, reference: str, timeout: float) -> tuple[str, str]:
    """Returns the verdict and the text to print."""
    began = time.monotonic()
    result, text = judge(plan, lambda kind: run(plan, kind, timeout), reference)
    return result, f"{name}: {result} ({time.monotonic() - began:.0f} s)\n{text}"


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/test procedures --full", description=__doc__)
    parser.add_argument("plans", nargs="*", metavar="PLAN", help="a name, or steps such as 'found:size=2 force restart'")
    parser.add_argument("--list", action="store_true", help="print the procedures, their options and the named plans")
    parser.add_argument("--seeds", type=seeds, default=(), metavar="FIRST..LAST", help="run these random plans")
    parser.add_argument("--length", type=int, default=3, help="procedures in a random plan (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=4, help="plans that run at once (default: %(default)s)")
    parser.add_argument("--timeout", type=float, default=TIMEOUT, help="seconds for each wait (default: %(default)g)")
    parser.add_argument("--etcd", choices=sorted(PROGRAMS.keys() - {"apus", "etcd34"}), default="etcd35",
                        help="the release to compare with; APUS_ETCD adds others")
    arguments = parser.parse_args()
    if arguments.list:
        print_catalogue()
        return 0
    plans = {plan: NAMED.get(plan, plan) for plan in arguments.plans}
    plans |= {f"seed {seed}": draw(seed, arguments.length) for seed in arguments.seeds}
    try:
        for plan in plans.values():
            parse(plan)
    except ValueError as error:
        parser.error(str(error))

    counts = tally(lambda case: compare(*case, arguments.etcd, arguments.timeout), (plans or NAMED).items(), arguments.jobs)
    print(", ".join(f"{each}: {counts[each]}" for each in VERDICTS))
    # If most plans fail on both programs, the run has proved nothing.
    return 1 if counts[ONLY_ETCD] or counts[NEITHER] > len(plans or NAMED) / 2 else 0


sys.exit(main())
