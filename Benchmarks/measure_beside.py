"""What a modest client feels beside maintenance and beside greedy clients: parts of scripts/bench.

Each part returns the rows of a table by their labels. A row is one figure as text, or several by column name.
The docstring of a part is the heading and the introduction of its table.
"""

import contextlib
import json
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Self

from figures import Figures
from kit import Cluster, until
from kit.load import BENCH, LARGE_QUOTA, age, at_own_addresses, bench, change, fill, memory_mib, settle, written_mib


class TimedCalls:
    """Small calls by the clock for the length of a `with`; times count from when each was due."""

    def __init__(self, endpoint: str, rate: float, call: str = "put --prefix=modest/ --key-space=100") -> None:
        self.command = [str(BENCH), *call.split(), "-e", endpoint, f"--rate={rate}", "--streams=256", "--duration=600", "--json", "--quiet"]

    def __enter__(self) -> Self:
        self.process = subprocess.Popen(self.command, stdout=subprocess.PIPE)
        time.sleep(0.2)
        self.started = time.monotonic()
        return self

    def __exit__(self, *_: object) -> None:
        self.seconds = time.monotonic() - self.started
        self.process.terminate()
        (self.times,) = json.loads(self.process.communicate(timeout=30)[0])["results"].values()


def summary(name: str, *runs: TimedCalls) -> Figures:
    """Of TimedCalls: the medians of their lengths and of their p99, and the slowest call of all."""
    p99, slowest = statistics.median(run.times["p99"] for run in runs), max(run.times["max"] for run in runs)
    return {f"{name}: duration": f"{statistics.median(run.seconds for run in runs):.1f} s",
            f"{name}: p99 latency": f"{p99 / 1000:,.0f} ms", f"{name}: maximum latency": f"{slowest / 1000:,.0f} ms"}


@contextlib.contextmanager
def loads(endpoint: str, *commands: str) -> Iterator[None]:
    """apus-bench with each of these lines, for the length of a `with`."""
    processes = [subprocess.Popen([BENCH, *line.split(), "-e", endpoint, "--duration=600", "--quiet"], stdout=subprocess.DEVNULL)
                 for line in commands]
    try:
        yield
        assert all(each.poll() is None for each in processes), commands
    finally:
        for each in processes:
            each.kill()
            each.wait()


def maintenance(kind: str, rounds: int = 5) -> Figures:
    """Maintenance

    One member has received 300,000 changes to 20,000 keys of 1 KB. Latencies are those of a concurrent client that sends
    200 puts/s. Durations and p99 are medians of five runs; the maximum is that of all five."""
    # Half a second has a hundred puts, whose p99 is one call.
    taken = [maintain_once(kind) for _ in range(rounds)]
    table: Figures = {}
    for name, last in taken[-1].items():
        table |= summary(name, *(rows[name] for rows in taken)) if isinstance(last, TimedCalls) else {name: last}
    return table


def maintenance_once(kind: str) -> Figures:
    """Maintenance

    One member has received 300,000 changes to 20,000 keys of 1 KB. Latencies are those of a concurrent client that sends
    200 puts/s. One run."""
    return {label: row for label, row in maintenance(kind, rounds=1).items() if re.search("duration|maximum|Database size", label)}


def maintain_once(kind: str, keys: int = 20_000, changes: int = 300_000) -> Figures:
    def timed(*words: str) -> TimedCalls:
        settle(cluster, member.endpoint)
        with TimedCalls(member.endpoint, 200) as puts:
            cluster.ctl("--command-timeout=300s", *words, check=True, timeout=310)
        return puts

    def sizes(when: str) -> Figures:
        status = member.status()
        return {f"Database size {when}": f"{status['dbSize'] >> 20} MiB",
                f"Size in use {when}": f"{status['dbSizeInUse'] >> 20} MiB",
                f"Anonymous RSS {when}": f"{memory_mib(cluster, 'RssAnon'):.0f} MiB"}

    # The backup goes into memory, as the client's disk is not the member's. It stays to the end: on a virtual machine
    # puts were seen to wait for 0.3 s after that much was freed.
    with Cluster((kind,), flags=LARGE_QUOTA) as cluster, tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        member = cluster.members[0]
        fill(member.endpoint, keys, size=1000)
        settle(cluster, member.endpoint)
        written = written_mib(cluster.folder)
        change(member.endpoint, keys, changes)
        settle(cluster, member.endpoint)
        rows: Figures = {"Written to disk by the changes": f"{written_mib(cluster.folder) - written:.0f} MiB"}
        rows["Backup"] = timed("snapshot", "save", f"{folder}/backup.db")
        rows["Defragmentation"] = timed("defrag")
        settle(cluster, member.endpoint)
        rows |= sizes("before compaction")
        written = written_mib(cluster.folder)
        rows["`compact --physical`"] = timed("compact", "--physical", str(member.status()["header"]["revision"]))
        time.sleep(2)  # what is left in value files moves afterwards
        rows["Written to disk by the compaction"] = f"{written_mib(cluster.folder) - written:.0f} MiB"
        rows |= sizes("after compaction")
    return rows


def follower(kind: str, keys: int = 20_000, changes: int = 300_000) -> Figures:
    """Follower catch-up

    A follower that missed 300,000 changes restarts, and catches up until it serves a linearizable read. Latencies are those
    of a concurrent client that sends 1,000 puts/s. One run."""
    with at_own_addresses(kind) as cluster:
        leader, absent = cluster.leader(), cluster.followers()[0]
        absent.stop()
        age(leader.endpoint, keys, changes)
        time.sleep(2)
        with TimedCalls(leader.endpoint, 1000) as puts:
            absent.start().wait_ready(120)
            cluster.ctl("--command-timeout=60s", "get", "any", endpoints=[absent.endpoint], check=True, timeout=70)
    return summary("Catch-up", puts)


def deletion(kind: str, keys: int = 1_000_000) -> Figures:
    """Deleting a million keys

    One member deletes a million keys in one request. Latencies are those of 200 concurrent lease keepalives/s. One run."""
    with Cluster((kind,), flags=LARGE_QUOTA) as cluster:
        endpoint = cluster.endpoints[0]
        fill(endpoint, keys, size=16)
        bench(endpoint, "lease-grant", "--total=1", "--ttl=3600")
        settle(cluster, endpoint)
        with TimedCalls(endpoint, 200, "lease-keepalive --leases=1") as renewals:
            # etcd gives up on its caller after 7 s, and deletes on.
            cluster.ctl("--command-timeout=60s", "del", "--prefix", "bench/", timeout=70)
            until(lambda: cluster.ctl("get", "--prefix", "--limit=1", "bench/", "--write-out=fields").stdout.count('"Count" : 0'), 120)
    return summary("`del --prefix`", renewals)


NEIGHBOURS = {
    "No load": [],
    "2 clients ranging over 100,000 keys, 4 writers": ["range -c 2 --span 100000", "put -c 4"],
    "12 clients ranging over 100,000 keys, 40 writers": ["range -c 12 --span 100000", "put -c 40"],
    "10,000 watches, 1,000 events/s": ["watch --watchers 10000 --one-key-each --key-space 10000 --rate 1000"],
    "20,000 reads in flight": ["range -s 20000"],
    "1,024 ranges of 100 keys in flight": ["range -s 1024 --span 100"],
    "1,024 puts of 256 B in flight": ["put -s 1024"],
    "32 puts of 100 KiB in flight": ["put -s 32 --value-size 102400 --key-space 100 --prefix large/"],
    "32 puts of 1 MB in flight": ["put -s 32 --value-size 1000000 --key-space 20 --prefix large/"],
}


def timer(seconds: int, rate: int = 200) -> Figures:
    """How late a thread wakes that does nothing else: no server can do better. The host of a virtual machine may stop all of it."""
    started, late = time.monotonic(), []
    for number in range(1, seconds * rate + 1):
        due = started + number / rate
        time.sleep(max(0, due - time.monotonic()))
        late.append((time.monotonic() - due) * 1e6)
    return {"p50": statistics.median(late), "p99": statistics.quantiles(late, n=100)[-1]}


def few_neighbours(kind: str) -> Figures:
    """Latency under background load

    A light client sends 200 puts/s to three members. Each row names the background load, which comes from one other client
    unless it says otherwise. Medians of three rounds of 2 s."""
    names = ["No load", "12 clients ranging over 100,000 keys, 40 writers", "20,000 reads in flight", "1,024 puts of 256 B in flight"]
    rows = latencies(kind, names, {"put": "put"}, rounds=3)
    return {name: rows[f"{name}: put"] for name in names}


def neighbours(kind: str) -> Figures:
    """Latency under background load

    A light client sends 200 requests/s to three members. Each row names the background load, which comes from one other client
    unless it says otherwise, and then the measured request. The idle timer shows how late a thread that does nothing else
    wakes up, which is a lower bound for any server. Medians of five rounds of 2 s."""
    calls = {"put": "put", "linearizable read": "range", "lease keepalive": "lease-keepalive --leases=1"}
    return latencies(kind, list(NEIGHBOURS), calls, rounds=5)


def latencies(kind: str, names: list[str], calls: dict[str, str], rounds: int, seconds: int = 2) -> Figures:
    taken: dict[str, dict[str, list[Figures]]] = {name: {call: [] for call in (*calls, "idle timer")} for name in names}
    with at_own_addresses(kind) as cluster, ThreadPoolExecutor() as aside:
        endpoint = cluster.leader().endpoint
        age(endpoint, 100_000, 100_000, size=256)
        bench(endpoint, "lease-grant", "--total=1", "--ttl=3600")
        # In turns, so that a slow minute of the machine is that of all rows.
        for name in names * rounds:
            settle(cluster, endpoint)
            with loads(endpoint, *NEIGHBOURS[name]):
                time.sleep(0.1)
                for call, words in calls.items():
                    bare = aside.submit(timer, seconds)
                    report = bench(endpoint, *words.split(), "--rate=200", "--streams=256", f"--duration={seconds}")
                    taken[name][call] += report["results"].values()
                    taken[name]["idle timer"].append(bare.result())

    def times(rows: list[Figures]) -> Figures:
        return {part: f"{statistics.median(row[part] for row in rows) / 1000:,.1f} ms" for part in ("p50", "p99")}

    return {f"{name}: {call}": times(rows) for name, by_call in taken.items() for call, rows in by_call.items()}


def peak(kind: str) -> Figures:
    """Memory for large responses

    Anonymous RSS of one member while 20 clients each request 100 MB over gRPC and then disconnect. One run."""
    with Cluster((kind,), flags=LARGE_QUOTA) as cluster:
        endpoint = cluster.endpoints[0]
        fill(endpoint, 100_000, size=1000)
        settle(cluster, endpoint)
        sizes = [memory_mib(cluster, "RssAnon")]
        with loads(endpoint, "range -c 20 --span 100000"):
            time.sleep(1.5)
            sizes.append(memory_mib(cluster, "RssAnon"))
        time.sleep(8)
        sizes.append(memory_mib(cluster, "RssAnon"))
    return {when: f"{size:,.0f} MiB" for when, size in zip(("Before", "When they disconnect", "8 s later"), sizes)}


PARTS = {each.__name__: each for each in (maintenance, follower, deletion, peak, neighbours)}
