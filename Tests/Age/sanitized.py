"""Three members that were built with ThreadSanitizer, under mixed load. `scripts/sanitize cluster` runs this.

    python Tests/Age/sanitized.py PROGRAM [NAME=VALUE...]
"""

import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

from kit import PROGRAMS, Cluster, until
from kit.load import bench, fill

# Without a rate, each call waits for the one before it, so a slow machine does the same work and is not overloaded.
LOADS = ["put --total=150 --key-space=2000", "txn --puts=10 --total=30 --key-space=2000", "range --total=150 --key-space=2000",
         "range --total=3 --key-space=2000 --span=2000", "range --total=30 --key-space=2000 --span=50", "lease-keepalive --leases=10 --total=90"]


def put_load_on(cluster):
    endpoints = ",".join(cluster.endpoints)
    with ThreadPoolExecutor(len(LOADS) + 1) as pool:
        runs = [pool.submit(bench, endpoints, *line.split(), "-c", "3", "-s", "2") for line in LOADS]
        runs.append(pool.submit(bench, endpoints, "watch", "--prefix=watched/", "--watchers=6", "-c", "3", "--rate=2", "-d", "30"))
        subprocess.run(["curl", "--silent", "--show-error", "--output", "/dev/null", f"{cluster.members[0].client_url}/v3/kv/range",
                        "--data", '{"key": "YmVuY2gv", "range_end": "YmVuY2gw"}'], check=True)
        for run in runs:
            run.result()


def exercise(cluster):
    leader = cluster.leader()
    fill(leader.endpoint, 2000, size=1000)
    bench(leader.endpoint, "lease-grant", "--total=10")
    put_load_on(cluster)
    follower = cluster.followers()[0]
    follower.stop(60)
    revision = until(leader.status, 120, "status")["header"]["revision"]
    cluster.ctl("compact", "--command-timeout=30s", str(revision), endpoints=[leader.endpoint], check=True)
    cluster.ctl("defrag", "--command-timeout=60s", endpoints=[leader.endpoint], check=True)
    follower.start().wait_ready(120)
    put_load_on(cluster)
    for member in cluster.members:
        assert member.process.poll() is None, member.log_text()[-3000:]
        member.stop(60)


def main(program, *variables):
    PROGRAMS["apus"] = program
    with tempfile.TemporaryDirectory() as archive:
        cluster = Cluster(flags=["--io-threads=2", "--election-timeout=5000", f"--backup-to=file://{archive}"])
        for member in cluster.members:
            member.environment |= dict(variable.split("=", 1) for variable in variables)
        with cluster:
            try:
                exercise(cluster)
            finally:
                # A race may be the reason for a failure.
                racy = [text for member in cluster.members if "ThreadSanitizer" in (text := member.log_text())]
                print("\n".join(racy) or "ThreadSanitizer reported nothing.")
    return bool(racy)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
