"""Ages a cluster of three members, and fails if a member ends, loses a write or keeps growing.

Each round has every RPC and route. On the fast clock, an hour passes after each round, so 720 rounds are a month."""

import argparse
import contextlib
import json
import shutil
import subprocess
import sys
import tempfile
import time

from kit import BUILD, until

from . import routes
from .calls import Calls
from .cluster import AgeingCluster
from .growth import combined, growing, risen

BATCHES = 6
# A batch is measured when so many of its rounds are left, and the lowest figures count, because a job that is under way
# holds megabytes. The same member leads in every other round.
MEASURED_ROUNDS = (8, 6, 4, 2, 0)
# S3Target.parallelism. libcurl has a handle with three descriptors for each of these requests.
S3_PARALLELISM = 8


def scrape(cluster, count):
    with routes.connect(cluster, cluster.members[0].client_port) as connection:
        for _ in range(count):
            assert routes.request(connection, "/metrics")[0] == 200


def kubernetes(cluster):
    """The connections, watches and writes of an API server. Its keys are the same each time."""
    done = subprocess.run(
        [BUILD / "apus-bench", "kubernetes", "--nodes=200", "--node-interval=2", "--api-servers=1", "--duration=10", "--json",
         "--endpoints", ",".join(member.client_url for member in cluster.members), *cluster.authority.ctl_flags("root")],
        capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done


def warm_up(cluster, calls):
    """Fills each member's buffers for large requests, and its pool of connections to S3. Both have a limit, but would
    otherwise grow at some random time in the run."""
    requests = cluster.s3_requests
    for number, call in enumerate(calls.connections):
        print(f"warming up {cluster.members[number].name}", flush=True)
        call.log_in()
        calls.leader(call)("Maintenance.MoveLeader", targetID=calls.ids[number])
        for each in calls.connections:
            each.token = call.token
            each("KV.Put", key=b"large", value=bytes(1_400_000))
            each("KV.DeleteRange", key=b"large", prev_kv=True)

        def fills_the_pool():
            # Each put becomes a file of the backup. Later, the leader reads and deletes these in parallel.
            call.log_in()
            for _ in range(2 * S3_PARALLELISM):
                call("KV.Put", key=b"last")
                cluster.instruments.leap(2)
                time.sleep(0.3)
            cluster.pass_an_hour()
            return requests.peak >= S3_PARALLELISM

        requests.latency, requests.peak = 0.05, 0
        until(fills_the_pool, 300, "parallel requests to S3")
        requests.latency = 0


@contextlib.contextmanager
def keeping_logs(cluster):
    """A run takes too long to be repeated for its logs."""
    try:
        yield
    except Exception:
        folder = tempfile.mkdtemp(prefix="apus-soak-")
        for member in cluster.members:
            shutil.copy(member.log, folder)
        print(f"the members' logs are in {folder}", file=sys.stderr)
        raise


def main():
    parser = argparse.ArgumentParser(prog="scripts/test age --full", description=__doc__)
    parser.add_argument("--rounds", type=int, default=720, help="(default: %(default)s)")
    parser.add_argument("--scrapes", type=int, default=240, help="of the first member in each round (default: %(default)s)")
    parser.add_argument("--real-minutes", type=float, help="use the real clock, and spread the rounds over this time")
    parser.add_argument("--plain-peers", action="store_true", help="no TLS between the members, which reconnect after each fast hour")
    options = parser.parse_args()
    rounds, measurements, jobs, began = max(1, options.rounds // BATCHES), [], [], time.monotonic()
    with AgeingCluster(peer_scheme="http" if options.plain_peers else "https") as cluster, keeping_logs(cluster):
        calls = Calls(cluster)
        warm_up(cluster, calls)
        for batch in range(BATCHES):
            # As in etcd, the ID of a removed member is kept for ever. That growth would hide others in the second half.
            calls.replaces_members = batch < BATCHES // 2
            kubernetes(cluster)
            samples = []
            for left in reversed(range(rounds)):
                routes.everything(cluster, calls)
                scrape(cluster, options.scrapes)
                if options.real_minutes:
                    time.sleep(max(1, began + 60 * options.real_minutes * calls.number / options.rounds - time.monotonic()))
                else:
                    cluster.pass_an_hour()
                if left in MEASURED_ROUNDS:
                    calls.settle()
                    samples.append(cluster.measure())
            measurements.append(combined(min, samples))
            jobs.append(cluster.jobs())
            print(f"after {calls.number} rounds and {time.monotonic() - began:.0f} s, with {len(cluster.objects)} files in the backup:")
            for member in cluster.members:
                print(f"  {member.name}:", ", ".join(f"{figure:,} {kind}" for (name, kind), figure in measurements[-1].items()
                                                     if name == member.name), flush=True)
        print(json.dumps(jobs[-1], indent=2))
        cluster.check_data(calls)
    if stopped := [job for job, count in jobs[-1].items() if count == jobs[-2][job] and not options.real_minutes]:
        sys.exit(f"these jobs have not run in the last batch: {stopped}")
    # The first half fills the caches, and shows how large the buffers get, which are freed and grow again.
    if found := risen(combined(max, measurements[:3]), measurements[-1]) | growing(measurements[2:], rounds):
        sys.exit(f"these keep growing: {found}")
    print("nothing keeps growing, the members agree, and the backup is intact")


main()
