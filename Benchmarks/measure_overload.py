"""Offers three members more Kubernetes traffic than the machine can carry, and shows whether they stay level and recover."""

import argparse
import contextlib
import dataclasses
import json
import signal
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from kit import Cluster, Member, until
from kit.load import BENCH, LARGE_QUOTA, memory_mib

SAMPLES = 10
API_SERVERS = 3
ACKNOWLEDGED = 'grpc_server_handled_total{grpc_code="OK",grpc_method="Txn"'


@dataclasses.dataclass
class Scrape:
    """The metrics of one member, with the time at which they arrived. A busy member responds late."""

    time: float
    lines: list[str]

    def __getitem__(self, series: str) -> float:
        return sum(float(line.split()[-1]) for line in self.lines if line.startswith(series))


def scrape(member: Member) -> Scrape:
    with urllib.request.urlopen(f"{member.client_url}/metrics", timeout=60) as response:
        return Scrape(time.monotonic(), response.read().decode().splitlines())


def scrape_all(cluster: Cluster) -> list[Scrape]:
    with ThreadPoolExecutor() as pool:
        return list(pool.map(scrape, cluster.members))


def store_files_mib(member: Member) -> float:
    """Unlike the size that the member reports, this includes what garbage collection has yet to free."""
    total = 0
    for file in (member.data / "member" / "store").glob("*"):
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_size
    return total / 2**20


def columns(before: list[Scrape], after: list[Scrape]) -> dict[str, float]:
    def rate(series: str) -> float:
        return sum((new[series] - old[series]) / (new.time - old.time) for old, new in zip(before, after, strict=True))

    def most(series: str) -> float:
        return max(each[series] for each in after)

    return {"acknowledged/s": rate(ACKNOWLEDGED), "applied/s": rate("etcd_server_proposals_applied_total") / len(after),
            "refused/s": rate("apus_client_refused_writes_total"), "pending": sum(each["etcd_server_proposals_pending"] for each in after),
            "members' CPU %": 100 * rate("process_cpu_seconds_total"), "elections": most("etcd_server_leader_changes_seen_total") - 1,
            "database MiB": most("etcd_mvcc_db_total_size_in_bytes") / 2**20, "in use MiB": most("etcd_mvcc_db_total_size_in_use_in_bytes") / 2**20,
            "keys": most("etcd_debugging_mvcc_keys_total"), "events/s per API server": rate("etcd_debugging_mvcc_events_total") / API_SERVERS,
            "watchers": sum(each["etcd_debugging_mvcc_watcher_total"] for each in after),
            "revisions": most("etcd_debugging_mvcc_current_revision") - most("etcd_debugging_mvcc_compact_revision")}


def measure(kind: str, nodes: int, rate: int, seconds: float) -> None:
    with Cluster((kind,) * 3, flags=LARGE_QUOTA) as cluster:
        cluster.leader()
        # The load must outlast the samples, because the generator handles SIGINT only while it sends.
        command = [str(BENCH), "kubernetes", f"--nodes={nodes}", f"--duration={seconds + 600}", f"--compaction-interval={min(30, seconds / SAMPLES)}",
                   f"--node-interval={nodes / rate}", f"--api-servers={API_SERVERS}", "-e", ",".join(cluster.endpoints), "--json", "--quiet"]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            try:
                until(lambda: any(each[ACKNOWLEDGED] for each in scrape_all(cluster)), 60)
                started, before = time.monotonic(), scrape_all(cluster)
                for sample in range(1, SAMPLES + 1):
                    time.sleep(max(0, started + sample / SAMPLES * seconds - time.monotonic()))
                    after = scrape_all(cluster)
                    row = {"second": time.monotonic() - started, **columns(before, after),
                           "files MiB": max(map(store_files_mib, cluster.members)), "RssAnon MiB": memory_mib(cluster, "RssAnon") / 3}
                    if sample == 1:
                        print("  ".join(row))
                    print("  ".join(f"{value:{len(name)},.0f}" for name, value in row.items()), flush=True)
                    before = after
                # The generator would go on to send what is overdue. Ending it would cancel the queued writes.
                process.send_signal(signal.SIGSTOP)
                stopped = time.monotonic()
                until(lambda: not any(each["etcd_server_proposals_pending"] for each in scrape_all(cluster)), 180)
                # Unlike a put, this write adds no revision, whose event the generator would miss.
                cluster.ctl("del", "absent", check=True)
                print(f"No write is pending {time.monotonic() - stopped:.1f} s after the load.")
                process.send_signal(signal.SIGINT)
                process.send_signal(signal.SIGCONT)
                report = json.loads(process.communicate(timeout=180)[0])
                for error, count in {**report["errors"], "not sent or not answered": report["unanswered"]}.items():
                    print(f"{count:9,}  {error}")
                if process.returncode:
                    raise SystemExit("apus-bench failed, so this list is incomplete.")
            finally:
                process.kill()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kind", default="apus", help="apus, etcd34 or etcd35")
    # The database grows until every node has written its status a few times. With 200,000 nodes, that takes longer than the run.
    parser.add_argument("--nodes", type=int, default=20_000)
    parser.add_argument("--rate", type=int, default=30_000, help="offered writes per second")
    parser.add_argument("--seconds", type=float, default=300)
    options = parser.parse_args()
    measure(options.kind, options.nodes, options.rate, options.seconds)
