"""The command behind scripts/test faults --full."""

import argparse
import sys
import time
import traceback

from . import matrix, measure, scenarios
from .run import Result, run, table


def main():
    listing = "\n".join(f"  {each.name:<18} {each.about}" for each in scenarios.ALL.values())
    parser = argparse.ArgumentParser(
        prog="scripts/test faults --full", formatter_class=argparse.RawDescriptionHelpFormatter,
        description="Breaks processes, links and disks of a cluster under load, records what its clients saw, "
                    "and checks that nothing acknowledged was lost, nothing stale read and no event missed.",
        epilog=f"scenarios:\n{listing}\n\nThe program under test is .build/release/apus, or the one in the "
               "folder that APUS_BUILD names. Exit code 1: a violation or a problem.")
    parser.add_argument("scenario", nargs="*", help="scenarios to run (default: all)")
    parser.add_argument("--list", action="store_true", help="print the names of the scenarios")
    parser.add_argument("--seconds", type=float, default=20, help="seconds of fault injection per scenario (default: 20)")
    parser.add_argument("--steps", type=int, default=None, help="run this many steps of each scenario, regardless of time")
    parser.add_argument("--matrix", action="store_true",
                        help="run all scenarios, also with five members and in mixed clusters, and print a table")
    parser.add_argument("--measure", action="store_true",
                        help="instead of scenarios, measure the failover time and the cost of a slow or paused follower")
    parser.add_argument("--profile", action="store_true",
                        help="take CPU profiles of every Apus member all the time, and fail if none comes back")
    parser.add_argument("--members", type=int, default=3, help="number of members in each cluster (default: 3)")
    parser.add_argument("--seed", type=int, default=None, help="random seed (default: derived from the clock)")
    parser.add_argument("--rounds", type=int, default=1, help="number of times to run the scenarios (default: 1)")
    parser.add_argument("--clients", type=int, default=6, help="number of clients that read and write (default: 6)")
    parser.add_argument("--pace", type=float, default=0.012, help="mean pause between a client's requests, in seconds")
    parser.add_argument("--keep", default="/tmp/apus-faults", help="directory for the histories and logs of failed runs")
    parser.add_argument("--kinds", default="apus",
                        help="comma-separated server kinds (apus, etcd34, etcd35), assigned to the members in rotation")
    arguments = parser.parse_args()
    if arguments.list:
        return print(*scenarios.ALL, sep="\n")
    unknown = set(arguments.scenario) - set(scenarios.ALL)
    if unknown:
        parser.error(f"no such scenario: {', '.join(sorted(unknown))}")
    seed = arguments.seed if arguments.seed is not None else int(time.time()) % 1_000_000
    if arguments.measure:
        return measure.main()
    kinds = tuple(arguments.kinds.split(","))
    runs = matrix.plan(arguments.seconds) if arguments.matrix else [
        (name, arguments.members, kinds, arguments.seconds) for name in arguments.scenario or list(scenarios.ALL)]
    results = []
    try:
        for round_number in range(arguments.rounds):
            for name, members, kinds, seconds in runs:
                try:
                    result = run(scenarios.ALL[name], members, seconds, seed + round_number, arguments.clients,
                                 pace=arguments.pace, keep=arguments.keep, kinds=kinds, steps=arguments.steps,
                                 profiles=arguments.profile)
                except Exception:  # a cluster that does not even start must not end the other runs
                    result = Result(name, members, seed + round_number, problems=[traceback.format_exc()])
                results.append(result)
                print(result.report() if result.verdict != "pass" or result.gap > 2 or result.counts
                      else table([result]).split("\n")[1], flush=True)
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
    if arguments.matrix:
        print(f"\n{matrix.table(results)}\n\n{matrix.summary(results)}")
    print("\n" + table(results))
    return len(results) < arguments.rounds * len(runs) or any(each.verdict in ("VIOLATION", "PROBLEM") for each in results)


if __name__ == "__main__":
    sys.exit(main())
