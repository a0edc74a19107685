"""What watchers at two serving learners cost the leader: its CPU time for a write, with them and with idle learners.

The rate of writes is fixed, because larger batches would make each write cheaper."""

import argparse
import contextlib
import statistics
import subprocess
from collections.abc import Iterator

from kit import Cluster, Member, until
from kit.load import BENCH, LARGE_QUOTA, bench, process_seconds

GOAL = 1.1
SENT_EVENTS = "etcd_debugging_mvcc_events_total"


def total(learners: list[Member], series: str) -> float:
    return sum(learner.metric(series) for learner in learners)


@contextlib.contextmanager
def watching(learners: list[Member], watchers: int, keys: int) -> Iterator[None]:
    """Every key has the same number of watchers, which are spread over 100 connections."""
    def wait_for(count: int) -> None:
        until(lambda: total(learners, "etcd_debugging_mvcc_watcher_total") == count, 120, f"{count} watchers")

    command = [str(BENCH), "watch", f"--watchers={watchers}", "--one-key-each", f"--key-space={keys}", "--connections=100",
               "--puts-in-flight=0", "--duration=3600", "--quiet", "-e", ",".join(each.endpoint for each in learners)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            wait_for(watchers)
            yield
        finally:
            process.kill()
    wait_for(0)


def leader_microseconds(cluster: Cluster, rate: int, seconds: int, keys: int) -> float:
    leader = cluster.leader()
    before = process_seconds(leader.process.pid)
    report = bench(leader.endpoint, "put", f"--rate={rate}", f"--total={rate * seconds}", "--streams=64", f"--key-space={keys}")
    used = process_seconds(leader.process.pid) - before
    assert not report["errors"] and cluster.leader() is leader, f"the cluster was disturbed: {report}"
    return used / (rate * seconds) * 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--watchers", type=int, default=10_000)
    parser.add_argument("--keys", type=int, default=1000, help="each write is an event for WATCHERS / KEYS watchers")
    parser.add_argument("--rates", type=int, nargs="+", default=[200, 2000], help="puts per second")
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    with Cluster(flags=[*LARGE_QUOTA, "--max-learners=2", "--serving-learner", "--leader-handover=false"]) as cluster:
        for name in ("l1", "l2"):
            cluster.add("apus", name, learner=True).wait_ready()
        learners = cluster.members[-2:]
        print("| Puts per second | Idle learners | With watchers | Ratio | Events per put |\n| --- | --- | --- | --- | --- |")
        for rate in options.rates:
            load = (cluster, rate, options.seconds, options.keys)
            # A new member first preallocates its files.
            leader_microseconds(*load)
            idle, watched, events = [], [], total(learners, SENT_EVENTS)
            for _ in range(options.rounds):
                idle.append(leader_microseconds(*load))
                with watching(learners, options.watchers, options.keys):
                    watched.append(leader_microseconds(*load))
            fan_out = (total(learners, SENT_EVENTS) - events) / (rate * options.seconds * options.rounds)
            ratio = statistics.median(watched) / statistics.median(idle)
            print(f"| {rate:,} | {statistics.median(idle):.0f} µs | {statistics.median(watched):.0f} µs | "
                  f"{ratio:.2f}{'' if ratio <= GOAL else f', above {GOAL}'} | {fan_out:.1f} |", flush=True)


if __name__ == "__main__":
    main()
