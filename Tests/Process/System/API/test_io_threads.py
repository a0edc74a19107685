"""Clients on several threads of one member (`--io-threads`) see one store, and each other's writes."""

import pathlib
import queue
import signal
import threading

import grpc
import pytest
from kit import Cluster, open_channel
from kit.load import bench

THREADS = 3


@pytest.fixture(scope="module")
def cluster():
    cluster = Cluster()
    for member in cluster.members:
        member.environment["ETCD_IO_THREADS"] = str(THREADS)
    with cluster:
        cluster.leader()
        yield cluster


class Client:
    """One connection of its own: the member's threads get connections in turns."""

    def __init__(self, api, endpoint):
        self.channel = open_channel(endpoint)
        self.kv, self.watch = api.grpc.KVStub(self.channel), api.grpc.WatchStub(self.channel)
        self.lease, self.locks = api.grpc.LeaseStub(self.channel), api.lock_grpc.LockStub(self.channel)


@pytest.fixture
def clients(api, cluster):
    clients = [Client(api, member.endpoint) for member in cluster.members for _ in range(2 * THREADS)]
    yield clients
    for client in clients:
        client.channel.close()


def thread_times(member, prefix="apus-io-"):
    """Processor time of each of the member's threads that serve clients, nanoseconds."""
    times = {}
    for task in pathlib.Path(f"/proc/{member.process.pid}/task").iterdir():
        name = (task / "comm").read_text().strip()
        if name.startswith(prefix):
            times[name] = int((task / "schedstat").read_text().split()[0])
    return times


def test_all_threads_serve(api, cluster, clients):
    before = {member.name: thread_times(member) for member in cluster.members}
    for round in range(50):
        for number, client in enumerate(clients):
            key = b"io/%d" % number
            client.kv.Put(api.rpc.PutRequest(key=key, value=b"%d" % round), timeout=10)
            # Through another connection, and mostly another thread or member.
            reader = clients[(number + 1) % len(clients)]
            answer = reader.kv.Range(api.rpc.RangeRequest(key=key), timeout=10)
            assert answer.kvs[0].value == b"%d" % round
    for member in cluster.members:
        now = thread_times(member)
        assert len(now) == THREADS
        assert all(now[name] > before[member.name][name] for name in now), (before[member.name], now)


def test_watchers_of_all_threads_see_every_write(api, cluster, clients):
    seen = [queue.Queue() for _ in clients]
    streams = []
    for client, events in zip(clients, seen):
        requests = queue.Queue()
        requests.put(api.rpc.WatchRequest(create_request=api.rpc.WatchCreateRequest(key=b"seen/", range_end=b"seen0")))
        stream = client.watch.Watch(iter(requests.get, None))
        assert next(stream).created

        def follow(stream=stream, events=events):
            try:
                for response in stream:
                    for event in response.events:
                        events.put(event.kv.key)
            except grpc.RpcError:
                pass  # Cancelled below.

        threading.Thread(target=follow, daemon=True).start()
        streams.append((stream, requests))
    keys = [b"seen/%d" % number for number in range(len(clients))]
    for client, key in zip(clients, keys):
        client.kv.Put(api.rpc.PutRequest(key=key), timeout=10)
    for events in seen:
        assert [events.get(timeout=10) for _ in keys] == keys
    for stream, requests in streams:
        requests.put(None)
        stream.cancel()


def test_locks_and_leases_across_threads(api, cluster, clients):
    holders, most = 0, 0
    guard = threading.Lock()

    def contend(client):
        nonlocal holders, most
        lease = client.lease.LeaseGrant(api.rpc.LeaseGrantRequest(TTL=20), timeout=10).ID
        assert next(client.lease.LeaseKeepAlive(iter([api.rpc.LeaseKeepAliveRequest(ID=lease)]), timeout=10)).TTL == 20
        key = client.locks.Lock(api.lock.LockRequest(name=b"one", lease=lease), timeout=60).key
        with guard:
            holders += 1
            most = max(most, holders)
        client.kv.Put(api.rpc.PutRequest(key=b"held", lease=lease), timeout=10)
        with guard:
            holders -= 1
        client.locks.Unlock(api.lock.UnlockRequest(key=key), timeout=10)
        client.lease.LeaseRevoke(api.rpc.LeaseRevokeRequest(ID=lease), timeout=10)

    threads = [threading.Thread(target=contend, args=(client,)) for client in clients]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert (holders, most) == (0, 1)
    assert not clients[0].kv.Range(api.rpc.RangeRequest(key=b"held"), timeout=10).kvs


def test_an_orderly_end_and_a_new_leader(api, cluster):
    leader = cluster.leader()
    client = Client(api, leader.endpoint)
    client.kv.Put(api.rpc.PutRequest(key=b"before", value=b"x"), timeout=10)
    leader.signal(signal.SIGTERM)
    assert leader.process.wait(15) == -signal.SIGTERM
    client.channel.close()
    survivor = next(member for member in cluster.members if member is not leader)
    other = Client(api, survivor.endpoint)
    answer = other.kv.Range(api.rpc.RangeRequest(key=b"before"), timeout=10)
    assert answer.kvs[0].value == b"x"
    other.channel.close()
    leader.start().wait_ready()


def test_threads_of_a_large_machine_are_used_from_the_start():
    cluster = Cluster(("apus",), flags=["--io-threads=0"])
    member = cluster.members[0]
    member.environment = {"GOMAXPROCS": "8"}
    with cluster:
        before = thread_times(member), thread_times(member, "apus-reader-1")
        bench(member.endpoint, "put", "--connections=8", "--total=100", "--sequential")
        bench(member.endpoint, "range", "--connections=8", "--total=400", "--span=50", "--key-space=100")
        after = thread_times(member), thread_times(member, "apus-reader-1")
        assert len(before[0]) == 4 and all(after[0][name] - used > 1e6 for name, used in before[0].items())
        assert after[1] != before[1]
