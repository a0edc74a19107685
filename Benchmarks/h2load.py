"""Loads by nghttp2's h2load, which shares no code with apus-bench: a part of scripts/bench."""

import subprocess
from collections.abc import Sequence
from typing import Any

from figures import number_in
from kit import Cluster, Member
from kit.load import bench, field, settle

KEY, VALUE = field(1, b"h2load"), b"v" * 256
PUT = KEY + field(2, VALUE)
WATCH = "watch, 200 on one key"
# Methods in turn, message, connections, calls in flight on each.
LOADS = {
    "linearizable read, 16 x 64": (["KV/Range"], KEY, 16, 64),
    "linearizable read, 128 x 1": (["KV/Range"], KEY, 128, 1),
    "serializable read, 16 x 64": (["KV/Range"], KEY + b"\x38\1", 16, 64),
    "lease keepalive, 16 x 16": (["Lease/LeaseKeepAlive"], b"\x08\1", 16, 16),
    WATCH: (["KV/Put"], PUT, 4, 5),
    "put, 1 connection": (["KV/Put"], PUT, 1, 1),
    "put, 128 x 1": (["KV/Put"], PUT, 128, 1),
    "put, 16 x 64": (["KV/Put"], PUT, 16, 64),
    # One message for both: the put's value is the end of a range that holds this key alone.
    "80 % reads, 16 x 64": (["KV/Range"] * 4 + ["KV/Put"], KEY + field(2, b"h2load".ljust(256, b"\0")), 16, 64),
    # If its version is above 0.
    "txn compare-and-put, 16 x 64": (["KV/Txn"], field(1, b"\x08\1" + field(3, b"h2load") + b"\x20\0") + field(2, field(2, PUT)), 16, 64),
}


def prepare(cluster: Cluster, access: Sequence[str] = ()) -> None:
    cluster.ctl("put", "h2load", VALUE.decode(), check=True)
    bench(cluster.leader().endpoint, "lease-grant", "--total=1", "--first=1", "--ttl=3600", *access)


def start(member: Member, methods: Sequence[str], message: bytes, connections: int, streams: int, seconds: int) -> subprocess.Popen[str]:
    body = member.data.parent / f"request-{methods[0].replace('/', '-')}"
    body.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    return subprocess.Popen(
        ["h2load", f"-c{connections}", f"-m{streams}", f"-D{seconds}", "-d", body, "-H", "content-type: application/grpc", "-H", "te: trailers",
         *(f"{member.client_url}/etcdserverpb.{method}" for method in methods)], stdout=subprocess.PIPE, text=True)


def reported(process: subprocess.Popen[str], what: str) -> int:
    """The number in the group of a pattern, from the report of an h2load that has ended."""
    report = process.communicate(timeout=60)[0]
    assert process.returncode == 0, report
    return number_in(report, what)


def calls(member: Member, methods: Sequence[str], *load: Any) -> int:
    names = "|".join(method.split("/")[1] for method in methods)
    succeeded = f'grpc_server_handled_total{{grpc_code="OK",grpc_method="(?:{names})"'
    before = member.metric(succeeded)
    answered = reported(start(member, methods, *load), r"(\d+) succeeded")
    # To h2load a gRPC error is an answer like any other.
    assert 0 < answered <= member.metric(succeeded) - before
    return answered


def events(member: Member, *puts: Any) -> float:
    """By the bytes that the watchers get while the puts go on: h2load does not look into them."""
    watchers = start(member, ["Watch/Watch"], field(1, KEY), 4, 50, seconds=puts[-1])
    calls(member, *puts)
    # A response with one event; several in one share its header.
    return reported(watchers, r"\((\d+)\) data") / (len(PUT) + 55)


def rate(cluster: Cluster, name: str, seconds: int, access: Sequence[str] = ()) -> float:
    leader = cluster.leader()
    count = (events if name == WATCH else calls)(leader, *LOADS[name], seconds)
    settle(cluster, leader.endpoint, access)
    return count / seconds
