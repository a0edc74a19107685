"""What clients at the followers see when the leader goes away: `scripts/bench failover [--kinds KIND...] [--rounds N]`."""

import argparse
import json
import signal
import statistics
import subprocess
import threading
from collections.abc import Sequence

from kit import Cluster
from kit.load import BENCH

ROWS = {"is killed": signal.SIGKILL, "gets SIGTERM": signal.SIGTERM, "hangs": signal.SIGSTOP}
PUTS_PER_SECOND = 2000


def one_round(kind: str, members: int, number: signal.Signals, flags: Sequence[str]) -> tuple[float, int]:
    """The latency of the slowest successful put in milliseconds, and the number of puts that failed."""
    with Cluster([kind] * members, flags) as cluster:
        leader = cluster.leader()
        followers = [member.endpoint for member in cluster.members if member is not leader]
        threading.Timer(1, leader.signal, [number]).start()
        # The load is open-loop, so there must be streams for all puts of the longest pause.
        done = subprocess.run(
            [str(BENCH), "put", "-e", ",".join(followers), "-c", "16", "-s", "500", "--rate", str(PUTS_PER_SECOND), "-d", "3.5", "--json", "--quiet"],
            capture_output=True, text=True, timeout=60, check=False)
        report = json.loads(done.stdout)
        return report["results"]["put"]["max"] / 1000, sum(report["errors"].values()) + report["unanswered"]


def row(kind: str, number: signal.Signals, rounds: int = 5, members: int = 3, flags: Sequence[str] = ()) -> str:
    """The median and the maximum of the rounds' slowest puts, and all failures."""
    pauses, failures = zip(*(one_round(kind, members, number, flags) for _ in range(rounds)))
    return f"{statistics.median(pauses):,.0f} ms (at most {max(pauses):,.0f}), {sum(failures):,} failed"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kinds", nargs="+", default=["apus", "etcd35"])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--members", type=int, default=3)
    parser.add_argument("flags", nargs="*", help="for the members, after --")
    options = parser.parse_args()
    for name, number in ROWS.items():
        for kind in options.kinds:
            print(f"The leader {name}, {kind}: {row(kind, number, options.rounds, options.members, options.flags)}", flush=True)


if __name__ == "__main__":
    main()
