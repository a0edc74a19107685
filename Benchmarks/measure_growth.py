"""The CPU time of each call, and the same beside ten times the keys, revisions, watchers, leases, users and connections."""

import contextlib
import itertools
import resource
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from kit import Cluster, open_channel, protos
from kit.load import LARGE_QUOTA, age, bench, cpu_seconds, settle

# The sizes of the smaller store.
KEYS, LEASES, WATCHERS, USERS, CONNECTIONS = 20_000, 5_000, 5_000, 200, 200
CALLS = 200
EVERY_KEY = {"key": b"bench/", "range_end": b"bench0"}
api = protos.load()


class Client:
    def __init__(self, endpoint: str) -> None:
        self.channel = open_channel(endpoint)
        self.stubs = {name: getattr(api.grpc, f"{name}Stub")(self.channel) for name in ("KV", "Watch", "Lease", "Auth", "Cluster", "Maintenance")}
        self.token: list[tuple[str, str]] = []

    def __call__(self, path: str, request: str = "", /, **fields: object) -> Any:
        service, method = path.split("/")
        message = getattr(api.rpc, f"{request or ('Auth' + method if service == 'Auth' else method)}Request")(**fields)
        is_stream = method in ("Watch", "LeaseKeepAlive")
        response = getattr(self.stubs[service], method)(iter([message]) if is_stream else message, metadata=self.token, timeout=60)
        return next(response) if is_stream else response

    def add_user(self, name: str) -> None:
        self("Auth/UserAdd", name=name, password="secret")
        self("Auth/RoleAdd", name=name)
        self("Auth/RoleGrantPermission", name=name, perm={"key": name.encode()})
        self("Auth/UserGrantRole", user=name, role=name)

    def log_in(self) -> None:
        self.token = [("token", self("Auth/Authenticate", "Authenticate", name="root", password="secret").token)]

    def lock_and_unlock(self) -> None:
        locks = api.lock_grpc.LockStub(self.channel)
        key = locks.Lock(api.lock.LockRequest(name=b"lock", lease=1), metadata=self.token).key
        locks.Unlock(api.lock.UnlockRequest(key=key), metadata=self.token)


def workloads(call: Client, past: int) -> dict[str, Callable[[int], object]]:
    """Calls that return or rewrite a whole table, such as a snapshot, a hash or a compaction, are left out."""
    return {
        "put": lambda n: call("KV/Put", key=b"new/%d" % n),
        "put with a lease": lambda n: call("KV/Put", key=b"new/%d" % n, lease=1),
        "get": lambda n: call("KV/Range", key=b"new/%d" % n),
        "page": lambda n: call("KV/Range", limit=10, **EVERY_KEY),
        "page at an older revision": lambda n: call("KV/Range", limit=10, revision=past, **EVERY_KEY),
        "count": lambda n: call("KV/Range", count_only=True, **EVERY_KEY),
        "txn": lambda n: call("KV/Txn", compare=[{"key": b"none"}], success=[{"request_put": {"key": b"txn"}}]),
        "delete": lambda n: call("KV/DeleteRange", key=b"new/%d" % n, prev_kv=True),
        "watch and close": lambda n: call("Watch/Watch", create_request={"key": b"a", "range_end": b"b", "start_revision": past + 4 * CALLS}),
        "grant": lambda n: call("Lease/LeaseGrant", ID=10**9 + n, TTL=600),
        "keepalive": lambda n: call("Lease/LeaseKeepAlive", ID=10**9 + n),
        "time to live": lambda n: call("Lease/LeaseTimeToLive", ID=10**9 + n, keys=True),
        "revoke": lambda n: call("Lease/LeaseRevoke", ID=10**9 + n),
        "lock and unlock": lambda n: call.lock_and_unlock(),
        "status": lambda n: call("Maintenance/Status"),
        "alarms": lambda n: call("Maintenance/Alarm"),
        "members": lambda n: call("Cluster/MemberList"),
        "login": lambda n: call.log_in(),
        "add a user with a role": lambda n: call.add_user(f"new{n}"),
        "get a user": lambda n: call("Auth/UserGet", name=f"new{n}"),
        "delete a role": lambda n: call("Auth/RoleDelete", role=f"new{n}"),
        "delete a user": lambda n: call("Auth/UserDelete", name=f"new{n}"),
        "10 ms without calls": lambda n: time.sleep(0.01),
    }


@contextlib.contextmanager
def unread_watchers(endpoint: str, count: int) -> Iterator[None]:
    """Their client stops reading, and they all fall behind."""
    call, done = Client(endpoint), threading.Event()

    def requests() -> Iterator[object]:
        yield from itertools.repeat(api.rpc.WatchRequest(create_request={"key": b"watched"}), count)
        done.wait()

    responses = call.stubs["Watch"].Watch(requests())
    for _ in range(count):
        next(responses)
    for _ in range(10):
        call("KV/Put", key=b"watched", value=bytes(1000))
    try:
        yield
    finally:
        done.set()


def measure(factor: int) -> dict[str, float]:
    with Cluster(["apus"], [*LARGE_QUOTA, "--bcrypt-cost=4"]) as cluster, unread_watchers(cluster.endpoints[0], WATCHERS * factor):
        endpoint, = cluster.endpoints
        age(endpoint, KEYS * factor, KEYS * factor, size=100)
        bench(endpoint, "lease-grant", f"--total={LEASES * factor}", "--streams=64", "--ttl=3600", "--first=1")
        clients = [Client(endpoint) for _ in range(CONNECTIONS * factor)]
        for call in clients:
            past = call("Maintenance/Status").header.revision
        for name in ["root", *map(str, range(USERS * factor))]:
            call.add_user(name)
        settle(cluster, endpoint, limit=3)
        call("Auth/AuthEnable", "AuthEnable")
        call.log_in()
        times = {}
        for name, workload in workloads(call, past).items():
            before = cpu_seconds(cluster)
            for number in range(CALLS):
                workload(number)
            times[name] = (cpu_seconds(cluster) - before) / CALLS * 1e6
        return times


if __name__ == "__main__":
    descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    small, large = measure(1), measure(10)
    for label in small:
        print(f"{label:28} {small[label]:8,.0f} µs {large[label]:8,.0f} µs {large[label] / small[label]:6.1f}x")
