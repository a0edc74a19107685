"""Plants small bugs in a copy of the code that guards data and access, and lists those that no test catches."""

import argparse
import concurrent.futures
import itertools
import pathlib
import random
import re
import resource
import time

from . import checkout, slips, trials

HARMLESS = pathlib.Path(__file__).with_name("harmless.txt")
MEMORY_MAX = 6 << 30


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/test mutants", description=__doc__)
    parser.add_argument("--seed", type=int, default=int(time.time()), help="chooses the slips (default: the time)")
    parser.add_argument("--count", type=int, default=150, help="how many slips to try (default: 150)")
    parser.add_argument("--only", default="", metavar="PATTERN", help="try only the slips whose path or name matches")
    parser.add_argument("--seconds", type=float, default=20, help="time for the unit tests of a slip, and for its process tests (default: 20)")
    parser.add_argument("--survey-minutes", type=float, default=20, help="time to find out what the process tests reach (default: 20)")
    parser.add_argument("--goal", type=int, default=45, help="fail if a smaller percentage is caught (default: 45)")
    parser.add_argument("--unreached", action="store_true", help="only list the slips that no test reaches")
    options = parser.parse_args()

    found = slips.find(checkout.ROOT / "Sources")
    names = [slip.name for slip in found]
    harmless = {line for line in HARMLESS.read_text().splitlines() if not line.startswith(("#", " "))}
    wanted = [slip for slip in found if slip.name not in harmless and re.search(options.only, f"{slip.path} {slip.name}")]
    print(f"Building a copy with {len(found)} slips. The first build takes about 10 minutes.", flush=True)
    checkout.build(found)
    # A slip can make a loop allocate without end, which must not exhaust the machine.
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_MAX, MEMORY_MAX))
    with concurrent.futures.ProcessPoolExecutor(2) as pool:
        print("Finding out which tests reach them.", flush=True)
        tests = [*pool.map(trials.survey_suite, trials.suites(), itertools.repeat(names))]
        tests += trials.survey_processes(names, options.survey_minutes)
        reaching = {slip: [test for test in tests if slip.name in test.reached] for slip in wanted}
        if options.unreached:
            return print(*(describe(slip) for slip in wanted if not reaching[slip]), sep="\n")
        chosen = random.Random(options.seed).sample(wanted, min(options.count, len(wanted)))
        futures = [pool.submit(trials.catcher, found.index(slip), slip.name, reaching[slip], options.seconds) for slip in chosen]
        for count, (slip, future) in enumerate(zip(chosen, futures), 1):
            print(f"{count}/{len(chosen)} {describe(slip)}: {future.result() or 'SURVIVED'}", flush=True)
    survivors = sorted((slip for slip, future in zip(chosen, futures) if not future.result()), key=lambda slip: (slip.path, slip.line))
    print("\nSurvivors:", *(describe(slip) + " (no test reaches it)" * (not reaching[slip]) for slip in survivors), sep="\n")
    print(f"\nThe tests have caught {len(chosen) - len(survivors)} of {len(chosen)} slips of the seed {options.seed}.")
    if len(survivors) * 100 > len(chosen) * (100 - options.goal):
        raise SystemExit(f"That is less than {options.goal} %. Add tests for the survivors, or name them in {HARMLESS.name}.")


def describe(slip: slips.Slip) -> str:
    return f"Sources/{slip.path}:{slip.line} {slip.name}"


main()
