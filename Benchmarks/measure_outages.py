"""Incidents, Apus and etcd in one run: a part of scripts/bench. Needs a release build.

    scripts/bench outages [--scale 0.1] [--kinds apus etcd35] [ROW...]

Each row takes less than 90 s for each kind. The row `kubernetes` takes ten minutes, and runs only if it is named.
"""

import argparse
import contextlib
import datetime
import json
import pathlib
import random
import re
import resource
import signal
import subprocess
import time
from collections.abc import Iterator
from types import SimpleNamespace

import grpc
import measure_flow
from figures import number_in
from kit import Cluster, Member, open_channel, protos
from kit.load import BENCH, LARGE_QUOTA, NothingAnswered, bench
from kit.relay import relayed


@contextlib.contextmanager
def load(endpoint: str, line: str) -> Iterator[None]:
    """apus-bench with this command line, for the length of a `with`."""
    process = subprocess.Popen([BENCH, *line.split(), "-e", endpoint, "--duration=600", "--quiet"],
                               stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def anonymous_mib(member: Member) -> float:
    status = pathlib.Path(f"/proc/{member.process.pid}/status").read_text()
    return number_in(status, r"RssAnon:\s+(\d+)") / 1024


def hanging_leader(kind: str, _scale: float) -> str:
    """The leader is paused. One client puts 200 times a second at a follower, and another reads."""
    api = protos.load()
    with Cluster((kind,) * 3) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        acknowledged: list[float] = []
        puts: list[grpc.Future] = []
        with (open_channel(follower.endpoint) as channel,
              load(follower.endpoint, "range --rate=20 --streams=256 --key-space=1")):
            stub = api.grpc.KVStub(channel)
            stub.Put(api.rpc.PutRequest(key=b"k"), timeout=10)
            time.sleep(0.5)
            leader.signal(signal.SIGSTOP)
            paused = time.time()
            while not acknowledged and len(puts) < 200 * 20:
                puts.append(stub.Put.future(api.rpc.PutRequest(key=b"k"), timeout=20))
                puts[-1].add_done_callback(lambda put: acknowledged.append(time.time()) if put.code() == grpc.StatusCode.OK else None)
                time.sleep(max(0, paused + len(puts) / 200 - time.time()))
        if not acknowledged:
            return "no put acknowledged in 20 s"
        line = [line for line in follower.log_text().splitlines() if re.search("elected leader|changed leader", line)][-1]
        elected = datetime.datetime.fromisoformat(json.loads(line)["ts"]).timestamp()
        return f"first put acknowledged after {acknowledged[0] - paused:.2f} s, {acknowledged[0] - elected:.2f} s after the election"


def snapshot_under_load(kind: str, scale: float) -> str:
    """A follower needs a snapshot of 400 MB, which is sent at 20 MB/s while 20 MB/s are written."""
    with relayed((kind,) * 3, LARGE_QUOTA if kind == "apus" else [*LARGE_QUOTA, "--snapshot-count=10000"]) as cluster:
        leader, behind = cluster.leader(), cluster.followers()[0]
        behind.stop()
        bench(leader.endpoint, "put", "--value-size=20000", f"--total={int(20_000 * scale)}", "--streams=64")
        cluster.proxy.limit_snapshots(20e6 * scale)
        with load(leader.endpoint, f"put --value-size=20000 --rate={1000 * scale} --streams=256"):
            time.sleep(2)
            behind.start()
            started, memory, outcome = time.monotonic(), [(0.0, 0.0)], "not back after 60 s"
            while time.monotonic() - started < 60:
                time.sleep(0.5)
                memory.append((anonymous_mib(leader), anonymous_mib(behind)))
                with contextlib.suppress(OSError, AssertionError):
                    due = leader.metric("etcd_server_proposals_committed_total")
                    if behind.metric("etcd_server_proposals_applied_total") >= due - 500 * scale:
                        outcome = f"back after {time.monotonic() - started:.0f} s"
                        break
        snapshots = behind.log_text().count('"applied snapshot"')
        peaks = [max(column) for column in zip(*memory)]
        return f"{outcome}; {snapshots} snapshots; anonymous RSS up to {peaks[0]:.0f} MiB (leader), {peaks[1]:.0f} MiB (follower)"


def resuming_watchers(kind: str, scale: float) -> str:
    """Watchers resume, each at its own revision among 300,000, while 5,000 puts a second go on."""
    api, results = protos.load(), []
    with Cluster((kind,), flags=LARGE_QUOTA) as cluster:
        (member,) = cluster.members
        revisions = int(300_000 * scale)
        bench(member.endpoint, "put", f"--total={revisions}", "--connections=8", "--streams=64")
        with (open_channel(member.endpoint) as channel,
              load(member.endpoint, f"put --rate={5000 * scale} --streams=256")):
            for count in (171, int(100_000 * scale)):
                results.append(f"{count:,} watchers: {resume(api, channel, count, revisions)}")
    return "; ".join(results)


def resume(api: SimpleNamespace, channel: grpc.Channel, count: int, revisions: int) -> str:
    """Each watcher has a key of its own, whose only event comes after `revisions`."""
    keys = [b"resume/%d/%d" % (count, number) for number in range(count)]
    for first in range(0, count, 100):
        puts = [api.rpc.RequestOp(request_put=api.rpc.PutRequest(key=key)) for key in keys[first:first + 100]]
        api.grpc.KVStub(channel).Txn(api.rpc.TxnRequest(success=puts), timeout=20)
    draw = random.Random(1)
    requests = [api.rpc.WatchRequest(create_request=api.rpc.WatchCreateRequest(key=key, start_revision=draw.randrange(2, revisions)))
                for key in keys]
    started, events = time.monotonic(), 0
    responses = api.grpc.WatchStub(channel).Watch(iter(requests), timeout=30)
    with contextlib.suppress(grpc.RpcError):
        for response in responses:
            events += len(response.events)
            if events == count:
                responses.cancel()
                return f"{time.monotonic() - started:.2f} s"
    return f"{events:,} caught up in 30 s"


def distant_keepalives(kind: str, scale: float) -> str:
    """Leases are renewed at a follower that is 60 ms from its leader."""
    results = [f"{int(50_000 * scale):,} leases: {renew_all(kind, kind, int(50_000 * scale))}"]
    if kind == "apus":
        results.append(f"under an etcd leader: {renew_all('etcd35', kind, int(50_000 * scale))}")
    return "; ".join(results)


def renew_all(leader_kind: str, follower_kind: str, count: int) -> str:
    """The rate of keepalives. Leases of 10 s, renewed three times in their life, need 0.3 times their number."""
    with relayed((leader_kind, follower_kind, follower_kind), round_trip=0.06) as cluster:
        leader, follower, _ = cluster.members
        cluster.move_leader(leader)
        bench(leader.endpoint, "lease-grant", f"--total={count}", "--connections=8", "--streams=512")
        try:
            report = bench(follower.endpoint, "lease-keepalive", f"--leases={count}", "--connections=8", "--streams=256",
                           "--warm-up=2", "--duration=8")
        except NothingAnswered:
            return "no keepalive was answered"
        (times,) = report["results"].values()
        return (f"{times['per_second']:,.0f} keepalives/s ({count * 0.3:,.0f} needed), p99 {times['p99'] / 1000:,.0f} ms, "
                f"{sum(report['errors'].values())} failed")


ROWS = {"leader": hanging_leader, "snapshot": snapshot_under_load, "watchers": resuming_watchers, "leases": distant_keepalives,
        "distance": measure_flow.distance, "ranges": measure_flow.ranges, "compaction": measure_flow.compaction,
        "json": measure_flow.unread_json, "cgroup": measure_flow.small_cgroup, "cost": measure_flow.costly_requests}
LONG_ROWS = {"kubernetes": measure_flow.kubernetes}

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", default=list(ROWS), help=", ".join(ROWS | LONG_ROWS))
    parser.add_argument("--kinds", nargs="+", default=["apus", "etcd35"])
    parser.add_argument("--scale", type=float, default=1, help="multiplies sizes and rates, for slow builds")
    options = parser.parse_args()
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    for row in options.rows:
        measure = (ROWS | LONG_ROWS)[row]
        print(measure.__doc__)
        for kind in options.kinds:
            print(f"  {kind}: {measure(kind, options.scale)}", flush=True)
