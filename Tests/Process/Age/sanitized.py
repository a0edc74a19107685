"""Real members that were built with a sanitizer, under mixed load. `scripts/sanitize KIND --cluster` runs this.

    python -m Age.sanitized PROGRAM [NAME=VALUE...]
"""

import contextlib
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from kit import PROGRAMS, Cluster, until
from kit.load import bench, fill

from . import routes
from .calls import Calls
from .cluster import FullCluster

# Without a rate, each call waits for the one before it, so a slow machine does the same work and is not overloaded.
LOADS = ["put --total=150 --key-space=2000", "txn --puts=10 --total=30 --key-space=2000", "range --total=150 --key-space=2000",
         "range --total=3 --key-space=2000 --span=2000", "range --total=30 --key-space=2000 --span=50", "lease-keepalive --leases=10 --total=90"]


def put_load_on(cluster, access):
    endpoints = ",".join(member.client_url for member in cluster.members)
    with ThreadPoolExecutor(len(LOADS) + 1) as pool:
        runs = [pool.submit(bench, endpoints, *line.split(), "-c", "3", "-s", "2", *access) for line in LOADS]
        runs.append(pool.submit(bench, endpoints, "watch", "--prefix=watched/", "--watchers=6", "-c", "3", "--rate=2", "-d", "30", *access))
        subprocess.run(["curl", "--silent", "--show-error", "--output", "/dev/null", f"{cluster.members[0].client_url}/v3/kv/range",
                        "--data", '{"key": "YmVuY2gv", "range_end": "YmVuY2gw"}', *access], check=True)
        for run in runs:
            run.result()


def exercise(cluster):
    leader, access = cluster.leader(), cluster.ctl_flags
    fill(leader.client_url, 2000, size=1000, access=access)
    bench(leader.client_url, "lease-grant", "--total=10", *access)
    put_load_on(cluster, access)
    # Under load, the leadership can have moved, and the member that is compacted below must keep running.
    follower = next(member for member in cluster.followers() if member is not leader)
    follower.stop(60)
    revision = until(leader.status, 120, "status")["header"]["revision"]
    cluster.ctl("compact", "--command-timeout=30s", str(revision), endpoints=[leader.endpoint], check=True)
    cluster.ctl("defrag", "--command-timeout=60s", endpoints=[leader.endpoint], check=True)
    follower.start().wait_ready(120)
    put_load_on(cluster, access)


@contextlib.contextmanager
def running(cluster, variables):
    """The kit treats the report of a sanitizer as a crash."""
    for member in cluster.members:
        member.environment |= dict(variable.split("=", 1) for variable in variables)
        member.flags.append("--io-threads=2")
    with cluster:
        yield
        for member in cluster.members:
            assert member.process.poll() is None, member.log_text()[-3000:]
            member.stop(60)


def plain(variables):
    cluster = Cluster(flags=["--election-timeout=5000"])
    (cluster.folder / "backup").mkdir()
    cluster.flags.append(f"--backup-to=file://{cluster.folder}/backup")
    with running(cluster, variables):
        exercise(cluster)


def full(variables):
    cluster = FullCluster(peer_scheme="https")
    cluster.flags.remove("--unsafe-no-fsync")
    cluster.ctl_flags = cluster.authority.ctl_flags("root")
    for member in cluster.members:
        # A slow member would give its leadership away in the middle of a round.
        member.flags += [f"--audit-log={member.data}.audit", "--audit-level=all", "--leader-handover=false"]
    with running(cluster, variables):
        calls = Calls(cluster)
        for _ in range(4):
            routes.everything(cluster, calls)
        exercise(cluster)
        cluster.check_data(calls)
        for member in cluster.members:
            assert member.data.with_suffix(".audit").stat().st_size and "updated etcd's database" in member.log_text()


def main(program, *variables):
    PROGRAMS["apus"] = program
    print("a plain cluster with a backup", flush=True)
    plain(variables)
    print("a cluster with TLS, users, an audit log, a backup to S3 and the way back", flush=True)
    full(variables)
    print("no member has crashed, and no sanitizer has reported anything")


if __name__ == "__main__":
    main(*sys.argv[1:])
