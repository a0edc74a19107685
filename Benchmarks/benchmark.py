"""Apus beside etcd under the same load on the same machine: alternating rounds, medians, ratios, curves.

The figures are kept in .build/benchmarks.json, so that one part can be measured again without the others.
"""

import argparse
import contextlib
import json
import os
import pathlib
import platform
import resource
import statistics
import subprocess
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any

import benchmark_page
import floor
import h2load
import measure_beside
import measure_failover
import measure_outages
import measure_slow
from figures import NEWEST_ETCD, Figures
from kit import PROGRAMS, ROOT, Cluster, open_channel
from kit.load import (
    LARGE_QUOTA,
    NothingAnswered,
    age,
    at_own_addresses,
    bench,
    cpu_seconds,
    drive,
    field,
    fill,
    memory_mib,
    settle,
    varint,
)
from measure_kubernetes import kubernetes, tls

FIGURES = ROOT / ".build" / "benchmarks.json"

MANY = ["--connections=16", "--streams=64"]
WATCH = ["watch", "--watchers=200", "--connections=4", "--streams=5", "--prefix=watched/"]
LARGE_KEYS = ["--prefix=large/", "--key-space=10000"]
AT_FOLLOWER = "watch at a follower, 100 puts/s"
PEAK = "put, 16 x 64"
# Arguments of apus-bench by name; reads first, as they leave nothing behind.
WORKLOADS = {
    "linearizable read, 16 x 64": ["range", *MANY],
    "linearizable read, 128 x 1": ["range", "--connections=128"],
    "serializable read, 16 x 64": ["range", *MANY, "--serializable"],
    "serializable read, 128 x 1": ["range", "--connections=128", "--serializable"],
    "range of 100 keys, 16 x 4": ["range", "--connections=16", "--streams=4", "--span=100"],
    "range of 10,000 keys of 1 KiB, 4 x 1": ["range", "--connections=4", "--span=10000", *LARGE_KEYS],
    "lease keepalive, 16 x 16": ["lease-keepalive", "--connections=16", "--streams=16", "--leases=1000"],
    "watch, 200 on one prefix": WATCH,
    "watch, 200 on one prefix, 100 puts/s": [*WATCH, "--rate=100"],
    AT_FOLLOWER: ["watch", "--watchers=1", "--prefix=watched/", "--rate=100"],
    "put, 1 connection": ["put"],
    "put, 128 x 1": ["put", "--connections=128"],
    PEAK: ["put", *MANY],
    "80 % reads, 16 x 64": ["mixed", *MANY, "--reads=0.8"],
    "txn compare-and-put, 16 x 64": ["txn", *MANY],
    "put of 4 KiB, 16 x 16": ["put", "--connections=16", "--streams=16", "--value-size=4096"],
    "put of 64 KiB, 16 x 4": ["put", "--connections=16", "--streams=4", "--value-size=65536"],
    "put of 1 MB, 4 x 1": ["put", "--connections=4", "--value-size=1000000"],
}
# The page has only these workloads and parts, so that a whole run is short. The others are measured by name.
PAGE_WORKLOADS = ("linearizable read, 16 x 64", "linearizable read, 128 x 1", "range of 100 keys, 16 x 4", "lease keepalive, 16 x 16",
                  "watch, 200 on one prefix", "put, 1 connection", "put, 128 x 1", PEAK, "txn compare-and-put, 16 x 64", "put of 1 MB, 4 x 1")
PAGE_PARTS = ("idle", "workloads", "million", "tables")
OTHER_PARTS = ("setups", "floor", "h2load", "rates", "beside", "incidents", "curves")
IN_SETUPS = ("linearizable read, 16 x 64", PEAK)
# How often each key is changed before anything is measured: a store that has just been loaded is too orderly.
CHANGES = 3
KEYS = 100_000
CURVE = [1, 4, 16, 64, 256, 1000, 4000, 10000]
SHARES = (0.9, 1.0)


def turns(names: Collection[str], number: int) -> list[str]:
    """The order in a round. It is reversed in every other one, so that a machine that speeds up or slows down favours nobody."""
    return list(names)[::-1 if number % 2 else 1]


def take_turns(clusters: dict[str, Cluster], workloads: dict[str, list[str]], rounds: int, seconds: int, access: Sequence[str] = ()) -> Figures:
    """Every round of every workload on one cluster after the other, so that a slow minute of the machine is everybody's.

    Returns, by workload and name of the cluster, the figures of the rounds.
    """
    for cluster in clusters.values():
        endpoint = cluster.leader().endpoint
        age(endpoint, KEYS, CHANGES * KEYS, size=256, access=access)
        age(endpoint, 10_000, CHANGES * 10_000, size=1024, access=[*access, *LARGE_KEYS])
        bench(endpoint, "lease-grant", "--total", "1000", "--streams=16", *access)
    settled = all(settle(cluster, cluster.leader().endpoint, access) for cluster in clusters.values())
    figures: Figures = {}
    for workload, arguments in workloads.items():
        figures[workload] = {name: [] for name in clusters}
        # Round 0 does not count: the first reads after a pause have come out a third slower than later ones.
        for number in range(rounds + 1):
            for name in turns(clusters, number):
                cluster = clusters[name]
                # Who leads may have changed under load.
                endpoint = cluster.leader().endpoint
                words = [*arguments, *access]
                if workload == AT_FOLLOWER:
                    words, endpoint = [*words, "--put-endpoints", endpoint], cluster.followers()[0].endpoint
                measured = drive(cluster, endpoint, words, seconds if number else 1)
                if number:
                    figures[workload][name].append(measured | {"settled": settled})
                # The next one is not to pay for what this one has left to do.
                settled = settle(cluster, endpoint, access)
        rates = (f"{name} {statistics.median(each['rate'] for each in of):,.0f}/s" for name, of in figures[workload].items())
        print(f"  {workload}: {', '.join(rates)}", flush=True)
    return figures


def idle(kinds: Sequence[str], seconds: int = 20) -> Figures:
    """Clusters that nobody calls, side by side: memory in MiB, and processor time in percent of a core."""
    with contextlib.ExitStack() as stack:
        clusters = {kind: stack.enter_context(at_own_addresses(kind)) for kind in kinds}
        for cluster in clusters.values():
            cluster.leader()
        time.sleep(8)  # New members still prepare their files.
        before, since = {kind: cpu_seconds(cluster) for kind, cluster in clusters.items()}, time.monotonic()
        time.sleep(seconds)
        return {kind: {"memory": memory_mib(cluster),
                       "processor": (cpu_seconds(cluster) - before[kind]) / (time.monotonic() - since) * 100}
                for kind, cluster in clusters.items()}


def curve(kind: str, seconds: int) -> list[Figures]:
    """Puts with one call in flight on each of more and more connections."""
    points = []
    with at_own_addresses(kind) as cluster:
        endpoint = cluster.leader().endpoint
        age(endpoint, KEYS, CHANGES * KEYS, size=256)
        for connections in CURVE:
            settle(cluster, endpoint)
            endpoint = cluster.leader().endpoint
            try:
                # Thousands of connections take a while until all memory that they need is there.
                row = bench(endpoint, "put", f"--connections={connections}", "-d", str(seconds), "--warm-up", "2")["results"]["put"]
            except NothingAnswered:
                # So overrun that it refuses everything: nobody is answered within that time.
                row = {"per_second": 0, "p99": seconds * 1e6}
            points.append({"connections": connections, "rate": row["per_second"], "p99": row["p99"]})
            print(f"  {connections} connections: {row['per_second']:,.0f}/s, p99 {row['p99'] / 1000:.1f} ms", flush=True)
    return points


def at_rates(kind: str, rates: list[int], seconds: int) -> list[Figures]:
    """Puts sent by the clock; times count from when each was due."""
    results = []
    with at_own_addresses(kind) as cluster:
        endpoint = cluster.leader().endpoint
        age(endpoint, KEYS, CHANGES * KEYS, size=256)
        for rate in rates:
            settle(cluster, endpoint)
            endpoint = cluster.leader().endpoint
            report = bench(endpoint, "put", *MANY, "--rate", str(rate), "-d", str(seconds), "--warm-up", "1")
            row = report["results"]["put"]
            results.append({"offered": rate, "rate": row["per_second"], "p50": row["p50"], "p99": row["p99"],
                            "unanswered": report["unanswered"]})
    return results


def million(kind: str, keys: int = 1_000_000) -> Figures:
    """One member with a million keys of 256 B: memory, and the time of a restart until it serves them."""
    with Cluster((kind,), flags=LARGE_QUOTA) as cluster:
        member = cluster.members[0]
        fill(member.endpoint, keys)
        settle(cluster, member.endpoint)
        memory = memory_mib(cluster)
        member.stop(60)
        started = time.monotonic()
        member.start()
        get = open_channel(member.endpoint, options=[("grpc.initial_reconnect_backoff_ms", 50),
                                                     ("grpc.max_reconnect_backoff_ms", 100)])
        request = field(1, b"bench/") + field(2, b"bench0") + varint(9 << 3) + b"\1"
        get.unary_unary("/etcdserverpb.KV/Range")(request, timeout=120, wait_for_ready=True)
        return {"memory": memory, "restart": time.monotonic() - started}


def medians(rounds: Sequence[Figures]) -> Figures:
    """Of figures in dictionaries that look alike."""
    return {what: statistics.median(each[what] for each in rounds) for what in rounds[0]}


def medians_by_point(rounds: dict[str, list[list[Figures]]]) -> Figures:
    """Of lists with such figures, by kind: point by point."""
    return {kind: [medians(each) for each in zip(*lists)] for kind, lists in rounds.items()}


def failover(kind: str) -> Figures:
    """Failover

    Clients send 2,000 puts/s to the followers. Each cell has the latency of the slowest successful put, as the median and the
    maximum of three rounds, and the number of puts that failed in all rounds."""
    return {f"The leader {event}": measure_failover.row(kind, number, rounds=3) for event, number in measure_failover.ROWS.items()}


# Each returns the rows of one table of the page, as measure_beside.py describes.
PAGE_TABLES = (kubernetes, failover, measure_slow.slow_member, measure_beside.maintenance_once, measure_beside.few_neighbours)


class Run:
    """What is measured, part by part; every part replaces the figures that it had."""

    def __init__(self, options: argparse.Namespace, kinds: Sequence[str]) -> None:
        self.options, self.kinds = options, kinds
        self.figures = json.loads(FIGURES.read_text()) if FIGURES.exists() and options.only and not options.quick else {}
        setting = {"kinds": kinds, "commit": commit(), "cores": os.cpu_count(), "machine": platform.machine(), "keys": KEYS}
        if any(self.figures.get(name) != value for name, value in setting.items()):
            self.figures = setting  # Figures of other programs are never mixed with new ones.

    def page_figures(self) -> Figures | None:
        """The figures that belong on the page, or None unless all of them have been measured."""
        if not (self.figures.keys() >= set(PAGE_PARTS) and self.figures["workloads"].keys() >= set(PAGE_WORKLOADS)):
            return None
        figures = {name: value for name, value in self.figures.items() if name not in OTHER_PARTS}
        return figures | {"workloads": {name: figures["workloads"][name] for name in PAGE_WORKLOADS}}

    def alternate(self, what: str, kinds: Sequence[str], figures: Callable[[str], Any]) -> Figures:
        """What `figures` returns for each kind, round by round: the kinds take turns."""
        rounds: Figures = {kind: [] for kind in kinds}
        for number in range(self.options.rounds):
            for kind in turns(kinds, number):
                print(f"{what}, round {number + 1} of {self.options.rounds}: {kind}", flush=True)
                rounds[kind].append(figures(kind))
        return rounds

    def workloads(self, names: Collection[str] | None) -> None:
        chosen = {name: words for name, words in WORKLOADS.items() if name in (names or PAGE_WORKLOADS)}
        with self.clusters() as clusters:
            measured = take_turns(clusters, chosen, self.options.rounds, self.options.seconds)
            # After a few of the workloads memory means something else.
            if names is None:
                self.figures["memory"] = {kind: memory_mib(clusters[kind]) for kind in self.kinds}
        kept = self.figures.get("workloads", {})  # those of `setups` are among them
        if self.options.add:
            for name, kinds in measured.items():
                measured[name] = {kind: kept.get(name, {}).get(kind, []) + rounds for kind, rounds in kinds.items()}
        self.figures["workloads"] = kept | measured
        if names is None or "rounds" not in self.figures:
            self.figures |= {"rounds": self.options.rounds, "seconds": self.options.seconds}

    def idle(self) -> None:
        self.figures["idle"] = idle(self.kinds)

    def rates(self) -> None:
        """90 and 100 percent of what the fastest peer made without a clock, for it and for Apus."""
        if PEAK not in self.figures.get("workloads", {}):
            raise SystemExit(f"rates are taken from {PEAK}: measure that first")
        peaks = {kind: statistics.median(each["rate"] for each in self.figures["workloads"][PEAK][kind]) for kind in self.kinds[1:]}
        peer = max(peaks, key=lambda kind: peaks[kind])
        rates = [round(peaks[peer] * share / 100) * 100 for share in SHARES]
        rounds = self.alternate("rates", (self.kinds[0], peer), lambda kind: at_rates(kind, rates, self.options.seconds))
        self.figures["rates"] = medians_by_point(rounds)

    def million(self) -> None:
        self.figures["million"] = {kind: million(kind) for kind in self.kinds}

    def floor(self) -> None:
        """With answers as long as those of Apus."""
        self.figures["floor"] = {}
        for name, kinds in self.figures.get("workloads", {}).items():
            words = WORKLOADS.get(name.removesuffix(", five members"))
            if words == WATCH:
                self.figures["floor"][name] = floor.measure_watch(200, self.options.seconds)
            elif words and words[0] != "watch":
                self.figures["floor"][name] = floor.measure(words, kinds["apus"][0]["answer_bytes"], words[0] in ("put", "txn", "mixed"),
                                                            self.options.seconds, members=3 if name in WORKLOADS else 5)

    @contextlib.contextmanager
    def clusters(self, access: Sequence[str] = (), **settings: Any) -> Iterator[dict[str, Cluster]]:
        with contextlib.ExitStack() as stack:
            yield {kind: stack.enter_context(at_own_addresses(kind, ctl_flags=access, **settings)) for kind in self.kinds}

    def h2load(self) -> None:
        def measure(names: Collection[str], setup: str = "", access: Sequence[str] = (), **settings: Any) -> None:
            with self.clusters(access, **settings) as clusters:
                for cluster in clusters.values():
                    age(cluster.leader().endpoint, KEYS, CHANGES * KEYS, size=256, access=access)
                    h2load.prepare(cluster, access)
                for name in names:
                    self.figures["h2load"][name + setup] = self.alternate(
                        name + setup, self.kinds, lambda kind: h2load.rate(clusters[kind], name, self.options.seconds, access))

        self.figures["h2load"] = {}
        measure(h2load.LOADS)
        measure(IN_SETUPS, ", five members", count=5)
        # It has no way to show a certificate.
        with tls(asks_clients=False) as settings:
            measure(IN_SETUPS, ", TLS", **settings)

    def setups(self) -> None:
        """Two workloads on other clusters than three plain members."""
        def measure(setup: str, access: Sequence[str] = (), **settings: Any) -> None:
            chosen = {f"{name}, {setup}": WORKLOADS[name] for name in IN_SETUPS}
            with self.clusters(access, **settings) as clusters:
                self.figures.setdefault("workloads", {}).update(
                    take_turns(clusters, chosen, self.options.rounds, self.options.seconds, access))

        self.figures = {"rounds": self.options.rounds, "seconds": self.options.seconds} | self.figures
        measure("five members", count=5)
        with tls(asks_clients=True) as settings:
            measure("mutual TLS", **settings)

    def tables(self) -> None:
        self.figures["tables"] = {part.__doc__: {kind: part(kind) for kind in self.kinds} for part in PAGE_TABLES}

    def beside(self) -> None:
        """Taken one after the other: what the disk is sent belongs to nobody."""
        self.figures["beside"] = {part.__doc__: {kind: part(kind) for kind in self.kinds} for part in measure_beside.PARTS.values()}

    def incidents(self) -> None:
        self.figures["incidents"] = {kind: {row.__doc__: row(kind, 1) for row in measure_outages.ROWS.values()} for kind in self.kinds}

    def curves(self) -> None:
        rounds = self.alternate("connections", self.kinds, lambda kind: curve(kind, self.options.seconds))
        self.figures["curves"] = medians_by_point(rounds)


PARTS = [*PAGE_PARTS, *OTHER_PARTS]


def commit() -> str:
    """The last commit that changed the programs."""
    def git(*words: str) -> str:
        return subprocess.run(["git", *words, "--", "Sources", "Package.swift"], cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip()

    return (git("log", "-1", "--format=%h") or "unknown") + ("-dirty" if git("status", "--porcelain") else "")


def version_of(program: str | pathlib.Path) -> str:
    """`etcd 3.4.23`, from the first line that the program prints about itself."""
    line = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout.splitlines()[0]
    return line.replace(" Version:", "")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=4)
    parser.add_argument("--seconds", type=int, default=3, help="duration of each load")
    parser.add_argument("--peer", action="append", help="an etcd binary to compare with; can be repeated (default: the newest in APUS_ETCD, or 3.5 from PyPI)")
    parser.add_argument("--only", action="append", metavar="NAME",
                        help=f"measure only this part ({', '.join(PARTS)}) or workload; can be repeated")
    parser.add_argument("--add", action="store_true",
                        help="with --only, for workloads: add the rounds to the earlier results, because the machine's speed varies over time")
    parser.add_argument("--quick", action="store_true", help="run only the workloads")
    parser.add_argument("--no-write", action="store_true", help="print the tables without updating docs/")
    options = parser.parse_args()
    if options.add and (options.quick or not options.only):
        parser.error("--add goes with --only: there is nothing to add to when all is measured anew")
    if options.quick:
        options.only = (options.only or []) + ["workloads"]
    unknown = set(options.only or []) - set(PARTS) - set(WORKLOADS)
    if unknown:
        parser.error(f"no part or workload: {', '.join(sorted(unknown))}. Workloads: {'; '.join(WORKLOADS)}")
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit[1], limit[1]))
    peers = {version_of(peer): pathlib.Path(peer) for peer in options.peer or [PROGRAMS[NEWEST_ETCD]]}
    PROGRAMS.update(peers)
    run = Run(options, ["apus", *peers])
    started = time.monotonic()
    for part in PARTS:
        names = set(options.only or []) & set(WORKLOADS) if part == "workloads" else set()
        if part in (options.only or PAGE_PARTS) or names:
            run.workloads(names or None) if part == "workloads" else getattr(run, part)()
            print(f"{part}: done after {time.monotonic() - started:.0f} s", flush=True)
            # After each part: what a later one runs into must not cost the others.
            if not options.no_write:
                FIGURES.parent.mkdir(exist_ok=True)
                FIGURES.write_text(json.dumps(run.figures, indent=1) + "\n")
    everything = benchmark_page.Page(run.figures)
    print("\n" + everything.text(), flush=True)
    if options.no_write:
        return
    for name, plot in everything.plots().items():
        FIGURES.with_name(name).write_text(plot)
    if figures := run.page_figures():
        benchmark_page.write(figures)
    else:
        print("docs/benchmarks.md is unchanged, because it needs a whole run at this commit.")


if __name__ == "__main__":
    main()
