"""Flow control under distance and greedy clients: rows of measure_outages.py. Each returns its result as text."""

import contextlib
import json
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from typing import Any

from kit import Cluster, Member, until
from kit.cgroups import MemoryGroup
from kit.load import BENCH, LARGE_QUOTA, bench, change, fill, memory_mib, settle, written_mib
from kit.relay import relayed
from measure_beside import TimedCalls, loads


def rate(endpoint: str, line: str, seconds: int = 4) -> float:
    (result,) = bench(endpoint, *line.split(), "--warm-up=1.5", f"--duration={seconds}")["results"].values()
    return result["per_second"]


def distance(kind: str, _scale: float) -> str:
    """Puts of 4 KiB between distant members: 512 in flight beside 10 reads/s, then 4 x 256 to the leader and to a follower."""
    results = []
    for milliseconds in (20, 60):
        with relayed((kind,) * 3, LARGE_QUOTA, round_trip=milliseconds / 1000) as cluster:
            leader, follower = cluster.leader().endpoint, cluster.followers()[0].endpoint
            with loads(leader, "range --rate=10 --key-space=1"):
                results.append(f"{milliseconds} ms, beside reads: {rate(leader, 'put --value-size=4096 -s 512'):,.0f}/s")
            if milliseconds == 60:
                results += [f"to {name}: {rate(endpoint, 'put --value-size=4096 -c 4 -s 256'):,.0f}/s"
                            for name, endpoint in (("the leader", leader), ("a follower", follower))]
    return "; ".join(results)


def ranges(kind: str, scale: float) -> str:
    """Ranges of 50,000 keys, alone and beside 100 gets/s."""
    keys = int(50_000 * scale)
    with Cluster((kind,), flags=LARGE_QUOTA) as cluster:
        endpoint, line = cluster.endpoints[0], f"range --key-space={keys} --span={keys}"
        fill(endpoint, keys)
        settle(cluster, endpoint)
        alone = rate(endpoint, line, 3)
        with TimedCalls(endpoint, 100, f"range --key-space={keys}") as gets:
            beside = rate(endpoint, line, 3)
        return f"alone: {alone:.0f}/s; beside gets: {beside:.0f}/s; p99 of the gets: {gets.times['p99'] / 1000:.1f} ms"


def compaction(kind: str, scale: float) -> str:
    """600,000 revisions are compacted as Kubernetes does it, beside 200 puts/s."""
    with Cluster((kind,), flags=LARGE_QUOTA) as cluster:
        (member,) = cluster.members
        started = time.monotonic()
        change(member.endpoint, 10_000, int(600_000 * scale), size=256)
        writing = time.monotonic() - started
        settle(cluster, member.endpoint)
        revision = member.status()["header"]["revision"]
        with TimedCalls(member.endpoint, 200) as puts:
            cluster.ctl("compact", str(revision), check=True)
            until(lambda: "finished scheduled compaction" in member.log_text(), 120)
        return f"written in {writing:.1f} s, compacted in {puts.seconds:.1f} s; p99 of the puts: {puts.times['p99'] / 1000:.0f} ms"


@contextlib.contextmanager
def unread_ranges(member: Member, **options: Any) -> Iterator[None]:
    """20 clients request all keys in JSON, and do not read."""
    body = json.dumps({"key": "YmVuY2gv", "range_end": "YmVuY2gw"} | options).encode()
    with contextlib.ExitStack() as stack:
        for _ in range(20):
            client = stack.enter_context(socket.create_connection(("127.0.0.1", member.client_port)))
            client.sendall(b"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        yield


def post_large_puts(member: Member, seconds: int) -> None:
    """Keeps 200 JSON puts of 1 MB in flight."""
    body = b'{"key": "aw==", "value": "%s"}' % (b"dnZ2" * 333_000)
    request = b"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body)
    end = time.monotonic() + seconds

    def post() -> None:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", member.client_port), timeout=30) as client:
            while time.monotonic() < end:
                client.sendall(request)
                client.recv(1 << 16)

    posters = [threading.Thread(target=post) for _ in range(200)]
    for action in (threading.Thread.start, threading.Thread.join):
        for poster in posters:
            action(poster)


def peak_memory(cluster: Cluster, seconds: int) -> str:
    """The highest anonymous RSS of a single member, as text."""
    peak = 0
    for _ in range(seconds * 4):
        time.sleep(0.25)
        if cluster.members[0].process.poll() is not None:
            return "killed"
        peak = max(peak, memory_mib(cluster, "RssAnon"))
    return f"anonymous RSS up to {peak:,.0f} MiB"


def unread_json(kind: str, scale: float) -> str:
    """20 clients request 100 MB each in JSON, and do not read."""
    with Cluster((kind,), flags=LARGE_QUOTA) as cluster:
        (member,) = cluster.members
        fill(member.endpoint, int(100_000 * scale), size=1000)
        with unread_ranges(member):
            return peak_memory(cluster, 10)


def small_cgroup(kind: str, scale: float) -> str:
    """In a cgroup of 1 GiB, clients leave 60 large ranges unread, and keep 200 JSON puts and 512 gRPC puts of 1 MB in flight."""
    group = MemoryGroup()
    if not group.is_available:
        return f"not measured: it needs {group.NEEDS}"
    with contextlib.ExitStack() as stack:
        stack.enter_context(group.created()).limit(1 << 30)
        cluster = Cluster((kind,), flags=LARGE_QUOTA)
        cluster.prefix = group.prefix
        (member,) = stack.enter_context(cluster).members
        fill(member.endpoint, int(100_000 * scale), size=1000)
        # Sorted responses cannot be streamed. The server builds the smaller ones, and refuses the others.
        descending = {"sort_order": "DESCEND", "sort_target": "MOD"}
        for options in ({}, descending, descending | {"limit": 30_000}):
            with contextlib.suppress(OSError):
                stack.enter_context(unread_ranges(member, **options))
        stack.enter_context(loads(member.endpoint, "put --value-size=1000000 --key-space=100 --prefix=large/ -c 8 -s 64"))
        poster = threading.Thread(target=post_large_puts, args=(member, 40))
        poster.start()
        stack.callback(poster.join)
        return peak_memory(cluster, 40)


def costly_requests(kind: str, _scale: float) -> str:
    """One client keeps 200 JSON puts of 1 MB in flight, then 64 transactions of 2,000 puts. Another puts 100 times a second."""
    with Cluster((kind,) * 3, flags=[*LARGE_QUOTA, "--max-txn-ops=2000"]) as cluster:
        leader = cluster.leader()
        term = leader.status()["raftTerm"]
        with TimedCalls(leader.endpoint, 100) as beside_json:
            post_large_puts(leader, 4)
        settle(cluster, leader.endpoint)
        with loads(leader.endpoint, "txn --puts=2000 --value-size=8 -s 64"), TimedCalls(leader.endpoint, 100) as beside_txns:
            time.sleep(4)
        elections = until(lambda: leader.status()["raftTerm"], 60) - term
        return (f"p99 beside JSON: {beside_json.times['p99'] / 1000:,.0f} ms; beside transactions: {beside_txns.times['p99'] / 1000:,.0f} ms; "
                f"{elections} elections")


def kubernetes(kind: str, scale: float, seconds: int = 600) -> str:
    """The traffic of 100,000 Kubernetes nodes for ten minutes. A follower is restarted, and later the leader is paused for 5 s."""
    with Cluster((kind,) * 3, flags=LARGE_QUOTA) as cluster:
        cluster.leader()
        # Five compactions, so that the run shows whether disk and memory level off.
        command = [str(BENCH), "kubernetes", f"--nodes={int(100_000 * scale)}", f"--duration={seconds}", f"--compaction-interval={seconds / 6}",
                   "-e", ",".join(cluster.endpoints), "--json", "--quiet"]
        started, written, memory, sizes = time.monotonic(), written_mib(cluster.folder), [], []
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            try:
                for sixth in range(1, 7):
                    time.sleep(max(0, started + (sixth / 6 - 0.01) * seconds - time.monotonic()))
                    memory.append(f"{memory_mib(cluster, 'RssAnon') / 3:,.0f}")
                    sizes.append(f"{cluster.leader().metric('etcd_mvcc_db_total_size_in_bytes') / 2**20:,.0f}")
                    if sixth == 2:
                        follower = cluster.followers()[0]
                        follower.kill()
                        follower.start().wait_ready(120)
                    elif sixth == 4:
                        leader = cluster.leader()
                        leader.signal(signal.SIGSTOP)
                        time.sleep(5)
                        leader.signal(signal.SIGCONT)
                report = json.loads(process.communicate(timeout=180)[0])
            finally:
                process.kill()
        writes, events = report["results"]["txn"], report["results"]["event"]
        missing = f"{3 * report['revisions'] - events['count']} events missing" if "revisions" in report else "events not checked"
        return (f"{writes['per_second']:,.0f} writes/s, p50 {writes['p50'] / 1000:,.1f} ms, p99 {writes['p99'] / 1000:,.0f} ms; "
                f"{sum(report['errors'].values()):,} failed; {missing}; "
                f"anonymous RSS per member: {', '.join(memory)} MiB; database: {', '.join(sizes)} MiB; "
                f"written to the device: {(written_mib(cluster.folder) - written) / 1024:.1f} GiB")
