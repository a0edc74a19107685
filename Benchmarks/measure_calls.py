"""The CPU time of large calls and of a start, on one member of Apus and of each other program that is named."""

import argparse
import contextlib
import http.client
import json
import pathlib
import resource
import statistics
import subprocess
import time
from collections.abc import Callable
from typing import Any

from figures import NEWEST_ETCD
from kit import BUILD, PROGRAMS, Cluster, protos
from kit.client import Client, get
from kit.load import age, cpu_seconds

KEYS, ROUNDS, WATCHERS = 20_000, 5, 50
EVERY_KEY = {"key": b"bench/", "range_end": b"bench0"}
api = protos.load()


def catch_up(client: Any, prev_kv: bool) -> None:
    request = api.rpc.WatchRequest(create_request=EVERY_KEY | {"start_revision": 1, "prev_kv": prev_kv})
    responses, count = api.grpc.WatchStub(client.channel).Watch(iter([request]), timeout=300), 0
    while count < 2 * KEYS:
        count += len(next(responses).events)
    responses.cancel()


def json_range(port: int) -> None:
    _, text, _ = get(port, "/v3/kv/range", "POST", body=json.dumps({"key": "YmVuY2gv", "range_end": "YmVuY2gw"}))
    assert text.count('"value"') == KEYS


def json_events(client: Any, endpoint: str) -> None:
    with contextlib.ExitStack() as stack:
        streams = []
        for _ in range(WATCHERS):
            connection = stack.enter_context(contextlib.closing(http.client.HTTPConnection(endpoint, timeout=60)))
            connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": "dw=="}}))
            streams.append(connection.getresponse())
            assert b"created" in streams[-1].readline()
        for _ in range(50):
            client.put(b"w", bytes(4000))
            assert all(b"events" in stream.readline() for stream in streams)


def tool_seconds(*command: str | pathlib.Path) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure_starts(kind: str) -> dict[str, float]:
    first, second = [], []
    for _ in range(ROUNDS):
        with Cluster([kind]) as cluster:
            first.append(cpu_seconds(cluster))
            cluster.members[0].stop()
            cluster.members[0].start().wait_ready()
            second.append(cpu_seconds(cluster))
    return {"first start": statistics.median(first), "restart without keys": statistics.median(second)}


def measure_calls(kind: str, tool: pathlib.Path, size: int) -> dict[str, float]:
    with Cluster([kind]) as cluster:
        def cost(call: Callable[[], object]) -> float:
            before: float = cpu_seconds(cluster)
            call()
            return float(cpu_seconds(cluster) - before)

        member, = cluster.members
        age(member.endpoint, KEYS, KEYS, size=size)
        client = Client(api, member.endpoint)
        leases = api.grpc.LeaseStub(client.channel)
        leases.LeaseGrant(api.rpc.LeaseGrantRequest(ID=1, TTL=3600))
        for start in range(0, KEYS, 100):
            client.kv.Txn(api.rpc.TxnRequest(success=[{"request_put": {"key": b"leased/%020d" % (start + each), "lease": 1}} for each in range(100)]))
        time.sleep(3)  # The store commits.
        calls: dict[str, Callable[[], object]] = {
            "watch catch-up": lambda: catch_up(client, False),
            "watch catch-up with prev_kv": lambda: catch_up(client, True),
            "JSON range": lambda: json_range(member.client_port),
            "sorted keys_only": lambda: client.kv.Range(api.rpc.RangeRequest(keys_only=True, sort_target="MOD", sort_order="DESCEND", **EVERY_KEY)),
            "TimeToLive with keys": lambda: leases.LeaseTimeToLive(api.rpc.LeaseTimeToLiveRequest(ID=1, keys=True)),
            "JSON events": lambda: json_events(client, member.endpoint),
        }
        times = {name: statistics.median(cost(call) for _ in range(ROUNDS)) for name, call in calls.items()}
        return times | {"get -w json, in the client": statistics.median(
            tool_seconds(tool, "--endpoints", member.endpoint, "get", "--prefix", "bench/", "-w", "json") for _ in range(ROUNDS))}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--peer", action="append", type=pathlib.Path, help="an etcd or apus with its client beside it (default: the newest etcd)")
    parser.add_argument("--value-size", type=int, default=1000)
    options = parser.parse_args()
    columns = []
    for program in [BUILD / "apus", *(options.peer or [PROGRAMS[NEWEST_ETCD]])]:
        kind = program.name
        PROGRAMS[kind] = program
        columns.append(measure_calls(kind, program.with_name(f"{program.name}ctl"), options.value_size) | measure_starts(kind))
    own, *peers = columns
    for name, seconds in own.items():
        print(f"{name:28}{seconds * 1000:8.1f} ms" + "".join(f"{peer[name] * 1000:10.1f} ms {peer[name] / seconds:5.1f}x" for peer in peers))


if __name__ == "__main__":
    main()
