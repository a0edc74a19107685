"""The CPU time that `grpc-proxy` takes for a unary call, in Apus and in etcd: `scripts/bench proxy [--seconds S] [--peer PROGRAM]`.

Both proxies stand before the same member of Apus, and take turns. The reads are linearizable, so etcd's cache does not answer them."""

import argparse
import pathlib
import statistics

from kit import PROGRAMS, Cluster
from kit.grpc_proxy import GRPCProxy
from kit.load import LARGE_QUOTA, bench, fill, process_seconds, resident

KEYS = 10_000
WORKLOADS = {
    "read, 1 x 1": ["range", "--connections=1", "--streams=1"],
    "read, 16 x 16": ["range", "--connections=16", "--streams=16"],
    "range of 100 keys, 16 x 4": ["range", "--connections=16", "--streams=4", "--span=100"],
    "put, 16 x 16": ["put", "--connections=16", "--streams=16"],
}


def microseconds_per_call(proxy: GRPCProxy, arguments: list[str], seconds: float) -> float:
    before = process_seconds(proxy.process.pid)
    report = bench(proxy.endpoint, *arguments, f"--key-space={KEYS}", "-d", str(seconds))
    assert not report["errors"], report["errors"]
    return (process_seconds(proxy.process.pid) - before) / next(iter(report["results"].values()))["count"] * 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--peer", type=pathlib.Path, default=PROGRAMS["etcd35"], help="the program of etcd")
    options = parser.parse_args()
    PROGRAMS["peer"] = options.peer.resolve()
    with Cluster(["apus"], LARGE_QUOTA) as cluster:
        for flags in ([], ["--namespace=bench"]):
            with GRPCProxy(cluster.endpoints, *flags) as ours, GRPCProxy(cluster.endpoints, *flags, kind="peer") as theirs:
                fill(ours.endpoint, KEYS)
                for name, arguments in WORKLOADS.items():
                    rounds = [[microseconds_per_call(proxy, arguments, options.seconds) for proxy in (ours, theirs)] for _ in range(3)]
                    apus, etcd = map(statistics.median, zip(*rounds))
                    print(f"{name}{', with a namespace' if flags else ''}: Apus {apus:.1f} µs, etcd {etcd:.1f} µs", flush=True)
                print(f"resident memory: Apus {resident(ours.process) >> 20} MiB, etcd {resident(theirs.process) >> 20} MiB")


if __name__ == "__main__":
    main()
