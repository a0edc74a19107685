"""What clients see while one of three members is slow: `scripts/bench slow [--kinds KIND...] [--rate N] [--only TEXT]`."""

import argparse
import json
import signal
import subprocess
import threading
import time
from collections.abc import Callable

from kit import Cluster, Member
from kit.load import BENCH
from kit.slow_syncs import SlowSyncs

WARM_UP_SECONDS, SECONDS = 6, 6


def stalls() -> float:
    return max(0, 0.8 - time.monotonic() % 2)


# Whether the member leads, and the delay of its syncs. Without one, it lacks CPU time instead.
ROWS: dict[str, tuple[bool, Callable[[], float] | None]] = {
    "A follower's syncs take 300 ms": (False, lambda: 0.3),
    "The leader's syncs take 300 ms": (True, lambda: 0.3),
    "A follower's disk stalls for 0.8 s in every 2 s": (False, stalls),
    "The leader's disk stalls for 0.8 s in every 2 s": (True, stalls),
    "The leader gets the CPU for 50 ms in every 350": (True, None),
}


class SlowCluster(Cluster):
    """The syncs of its first member can be delayed."""

    def start(self) -> "SlowCluster":
        self.syncs = SlowSyncs(self.members[0].start)
        for member in self.members[1:]:
            member.start()
        for member in self.members:
            member.wait_ready()
        return self


def starve(member: Member, done: threading.Event) -> None:
    while not done.wait(0.05):
        member.process.send_signal(signal.SIGSTOP)
        done.wait(0.3)
        member.process.send_signal(signal.SIGCONT)


def start_load(members: list[Member], rate: float, warm_up: float) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        [str(BENCH), "mixed", "-e", ",".join(member.endpoint for member in members), "-c", "8", "-s", "500", f"--rate={rate * len(members)}",
         "--reads=0.5", f"--warm-up={warm_up}", f"--duration={SECONDS}", "--json", "--quiet"], stdout=subprocess.PIPE)


def p90(load: subprocess.Popen[bytes]) -> str:
    """Of puts or linearizable reads, whichever are slower."""
    report = json.loads(load.communicate(timeout=120)[0])
    failed = sum(report["errors"].values()) + report["unanswered"]
    return f"{max(each['p90'] for each in report['results'].values()) / 1000:,.0f} ms" + (f" ({failed:,} failed)" if failed else "")


def term(cluster: Cluster) -> int:
    return json.loads(cluster.ctl("endpoint", "status", "-w", "json", endpoints=cluster.endpoints[1:2], check=True).stdout)[0]["Status"]["raftTerm"]


def row(kind: str, name: str, rate: float = 120, warm_up: float = WARM_UP_SECONDS) -> str:
    leads, delay = ROWS[name]
    with SlowCluster([kind] * 3) as cluster:
        slow, *others = cluster.members
        leader = cluster.listed()[(slow if leads else others[0]).name]["ID"]
        cluster.ctl("move-leader", f"{leader:x}", check=True)
        first_term, done = term(cluster), threading.Event()
        if delay:
            cluster.syncs.delay = delay
        else:
            threading.Thread(target=starve, args=(slow, done)).start()
        try:
            own, other = map(p90, [start_load(members, rate / 3, warm_up) for members in ([slow], others)])
        finally:
            done.set()
        return f"{own}, {other}, {term(cluster) - first_term}"


def slow_member(kind: str) -> dict[str, str]:
    """One slow member

    Clients send 120 puts and linearizable reads a second to three members. Each cell has the p90 at the slow member and at the others,
    from the 6th to the 12th second of the fault, and the number of elections."""
    return {name: row(kind, name) for name in ROWS}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kinds", nargs="+", default=["apus", "etcd35"])
    parser.add_argument("--rate", type=float, default=120, help="calls per second, half of them puts")
    parser.add_argument("--warm-up", type=float, default=WARM_UP_SECONDS, help="seconds of the fault before the measurement")
    parser.add_argument("--only", default="", help="a part of a row's name")
    options = parser.parse_args()
    print("p90 at the slow member, p90 at the others, elections")
    for name in ROWS:
        for kind in options.kinds if options.only in name else []:
            print(f"{name}, {kind}: {row(kind, name, options.rate, options.warm_up)}", flush=True)


if __name__ == "__main__":
    main()
