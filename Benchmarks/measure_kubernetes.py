"""CPU time and latency at the write rates of ordinary Kubernetes clusters, over mutual TLS."""

import argparse
import contextlib
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from figures import NEWEST_ETCD, Figures
from kit import Cluster, until
from kit.certificates import Authority
from kit.load import at_own_addresses, bench, cpu_seconds

RATES = (100, 500)
SECONDS = 30


@contextlib.contextmanager
def tls(asks_clients: bool) -> Iterator[Figures]:
    """Settings of a cluster whose members show each other certificates."""
    with tempfile.TemporaryDirectory() as folder:
        authority = Authority(folder)
        authority.sign("any", names="IP:127.0.0.1,IP:127.0.0.2,IP:127.0.0.3")
        flags = [flag for side in ("", "peer-") for flag in authority.server_flags("any", prefix=side)]
        for side in ("", "peer-") if asks_clients else ("peer-",):
            flags += [f"--{side}trusted-ca-file={authority.root}", f"--{side}client-cert-auth"]
        yield {"access": authority.ctl_flags("any"), "flags": flags, "client_scheme": "https", "peer_scheme": "https"}


def row(cluster: Cluster, rate: int, seconds: int) -> Figures:
    def revision() -> int:
        return cluster.members[0].status()["header"]["revision"]

    first, at_start = revision(), cpu_seconds(cluster)
    with ThreadPoolExecutor() as pool:
        load = pool.submit(bench, ",".join(cluster.endpoints), "kubernetes", f"--nodes={10 * rate}", f"--duration={seconds + 4}", *cluster.ctl_flags)
        # The handshakes of several hundred connections are left out.
        until(lambda: load.done() or revision() > first + rate, 120, "writes", interval=0.3)
        before = cpu_seconds(cluster)
        time.sleep(seconds)
        used = cpu_seconds(cluster) - before
    report = load.result()
    assert not report["errors"], report
    in_all = (cpu_seconds(cluster) - at_start) / report["revisions"]
    return {"CPU per write": f"{used / (rate * seconds) * 1e6:,.0f} µs", "with handshakes": f"{in_all * 1e6:,.0f} µs",
            "p99": f"{report['results']['txn']['p99'] / 1000:.1f} ms"}


def kubernetes(kind: str, seconds: int = SECONDS) -> Figures:
    """Ordinary Kubernetes traffic

    `apus-bench kubernetes` runs three API servers against all members, with mutual TLS for clients and peers. Few writes share
    a Raft round at these rates. The CPU time includes watches and reads. "With handshakes" also counts the setup of the
    558 connections, which real API servers keep for days. One run of 30 s."""
    with tls(asks_clients=True) as settings, at_own_addresses(kind, ctl_flags=settings.pop("access"), **settings) as cluster:
        time.sleep(8)  # New members still prepare their files.
        return {f"{rate} writes/s": row(cluster, rate, seconds) for rate in RATES}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=SECONDS)
    options = parser.parse_args()
    for name in ("apus", NEWEST_ETCD):
        for label, cells in kubernetes(name, options.seconds).items():
            print(f"{name}, {label}: " + ", ".join(f"{column} {cell}" for column, cell in cells.items()), flush=True)
