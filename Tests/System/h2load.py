"""Loads by nghttp2's h2load, which shares no code with apus-bench: a part of scripts/bench."""

import re
import subprocess
import urllib.request

from load import bench, field, settle

KEY, VALUE = field(1, b"h2load"), b"v" * 256
PUT = KEY + field(2, VALUE)
# Method, message, connections, calls in flight on each.
LOADS = {
    "linearizable read, 16 x 64": ("KV/Range", KEY, 16, 64),
    "linearizable read, 128 x 1": ("KV/Range", KEY, 128, 1),
    "serializable read, 16 x 64": ("KV/Range", KEY + b"\x38\1", 16, 64),
    "lease keepalive, 16 x 16": ("Lease/LeaseKeepAlive", b"\x08\1", 16, 16),
    "put, 128 x 1": ("KV/Put", PUT, 128, 1),
    "put, 16 x 64": ("KV/Put", PUT, 16, 64),
    # If its version is above 0.
    "txn compare-and-put, 16 x 64": ("KV/Txn", field(1, b"\x08\1" + field(3, b"h2load") + b"\x20\0") + field(2, field(2, PUT)), 16, 64),
}


def prepare(cluster):
    cluster.ctl("put", "h2load", VALUE.decode(), check=True)
    bench(cluster.leader().endpoint, "lease-grant", "--total=1", "--first=1", "--ttl=3600")


def succeeded(endpoint, method):
    with urllib.request.urlopen(f"http://{endpoint}/metrics", timeout=10) as page:
        pattern = rf'^grpc_server_handled_total{{grpc_code="OK",grpc_method="{method.split("/")[1]}".* (\S+)$'
        return float(re.search(pattern, page.read().decode(), re.MULTILINE)[1])


def rate(cluster, method, message, connections, streams, seconds):
    endpoint, body = cluster.leader().endpoint, cluster.folder / "request"
    body.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    before = succeeded(endpoint, method)
    report = subprocess.run(
        ["h2load", f"-c{connections}", f"-m{streams}", f"-D{seconds}", "-d", body, "-H", "content-type: application/grpc",
         "-H", "te: trailers", f"http://{endpoint}/etcdserverpb.{method}"], capture_output=True, text=True, check=True, timeout=60).stdout
    answered = int(re.search(r"(\d+) succeeded", report)[1])
    settle(cluster, endpoint)
    # To h2load a gRPC error is an answer like any other.
    assert 0 < answered <= succeeded(endpoint, method) - before, report
    return answered / seconds
