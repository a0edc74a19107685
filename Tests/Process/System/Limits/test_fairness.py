"""Clients take turns."""

import contextlib
import functools
import os
import signal
import socket

import grpc
import pytest
from kit import Cluster, open_channel, protos, until
from kit.http2 import Connection, json_request, literal, request
from kit.load import bench, fill, memory_mib, settle


def test_metrics_name_who_writes_more_than_the_log_takes():
    with Cluster(("apus",), flags=["--write-window-bytes=2097152"]) as cluster:
        member, = cluster.members
        bench(member.endpoint, "put", "-c", "1", "-s", "2", "--total", "20")
        assert "apus_client_held_writes_total{" not in member.metrics()
        done = bench(member.endpoint, "put", "-c", "2", "-s", "8", "--total", "60", "--value-size", "1000000", "--key-space", "10")
        assert done["results"]["put"]["count"] == 60 and not done["errors"]
        assert counted(member, "apus_client_held_writes_total") > 0


def test_many_small_writes_are_held_only_beside_another_client():
    with Cluster(("apus",), flags=["--write-window-bytes=2097152"]) as cluster:
        member, = cluster.members
        for connections, is_held in ((1, False), (2, True)):
            done = bench(member.endpoint, "put", "-c", str(connections), "-s", "500", "--total", "5000")
            assert done["results"]["put"]["count"] == 5000 and not done["errors"]
            assert ("apus_client_held_writes_total{" in member.metrics()) == is_held


def counted(member, name):
    return member.metric(f'{name}{{client="address:127.0.0.1"}}')


def received(member, method):
    return member.metric(f'grpc_server_msg_received_total{{grpc_method="{method}"')


def served(member, method, code="OK"):
    return member.metric(f'grpc_server_handled_total{{grpc_code="{code}",grpc_method="{method}"')


def test_a_full_queue_refuses_its_own_client_alone(api):
    with Cluster(flags=["--write-window-bytes=1000", "--client-queue-bytes=10000", "--election-timeout=3000"]) as cluster:
        member, followers = cluster.leader(), cluster.followers()
        greedy, modest = (api.grpc.KVStub(open_channel(member.endpoint))
                          for _ in range(2))
        request = api.rpc.PutRequest(key=b"k", value=b"v" * 1000)
        greedy.Put(request, timeout=10)
        for follower in followers:
            follower.signal(signal.SIGSTOP)
        # One is in the log, and five wait, each with 1 KiB of overhead.
        calls = [greedy.Put.future(request, timeout=10) for _ in range(7)]
        until(lambda: any(call.done() for call in calls), 5)
        calls.append(modest.Put.future(request, timeout=10))
        until(lambda: received(member, "Put") == 9, 5)
        for follower in followers:
            follower.signal(signal.SIGCONT)
        (refused,) = (call for call in calls if call.exception())
        assert (refused.code(), refused.details()) == (grpc.StatusCode.UNKNOWN, "etcdserver: too many requests")
        assert "--client-queue-bytes" in dict(refused.trailing_metadata())["apus-hint"]
        # Each thread has a window of its own, in which the modest client's put need not wait.
        assert counted(member, "apus_client_held_writes_total") in ({5, 6} if "ETCD_IO_THREADS" in os.environ or os.cpu_count() >= 4 else {6})
        assert counted(member, "apus_client_refused_writes_total") == 1


RANGE = b"/etcdserverpb.KV/Range"
LIST = {"key": b"bench/", "range_end": b"bench0"}
# Calls whose answers have 100 KB: service, method, request.
READS = {
    "gets": ("KV", "Range", {"key": b"large"}),
    "serializable gets": ("KV", "Range", {"key": b"large", "serializable": True}),
    "lists": ("KV", "Range", LIST),
    "streamed lists": ("KV", "RangeStream", LIST),
    "keys of a lease": ("Lease", "LeaseTimeToLive", {"ID": 1, "keys": True}),
    "puts": ("KV", "Put", {"key": b"large", "ignore_value": True, "prev_kv": True}),
    "transactions": ("KV", "Txn", {"success": [{"request_put": {"key": b"k"}}, {"request_range": LIST}]}),
}


@contextlib.contextmanager
def store_with_large_answers(flags=()):
    with Cluster(("apus",), flags=flags) as cluster:
        endpoint, api = cluster.endpoints[0], protos.load()
        fill(endpoint, 100, size=1000)
        with open_channel(endpoint) as channel:
            api.grpc.LeaseStub(channel).LeaseGrant(api.rpc.LeaseGrantRequest(ID=1, TTL=600), timeout=10)
            for put in ({"key": b"large", "value": b"v" * 100_000}, {"key": b"x" * 100_000, "lease": 1}):
                api.grpc.KVStub(channel).Put(api.rpc.PutRequest(**put), timeout=10)
        yield cluster, cluster.members[0]


@pytest.mark.parametrize(("service", "method", "fields"), READS.values(), ids=READS)
def test_reads_wait_while_their_connection_takes_no_answers(api, service, method, fields):
    message = getattr(api.rpc, method.removesuffix("Stream") + "Request")(**fields)
    with store_with_large_answers() as (cluster, member):
        before = memory_mib(cluster, "RssAnon")
        with contextlib.closing(Connection(member.endpoint)) as greedy:
            earlier = received(member, method)
            greedy.send_all(f"/etcdserverpb.{service}/{method}".encode(), [message.SerializeToString()] * 6000)
            until(lambda: received(member, method) == earlier + 6000)
            settle(cluster, member.endpoint)  # others are answered
            # Puts also write what they answer.
            assert memory_mib(cluster, "RssAnon") - before < (450 if method == "Put" else 250), "the answers have 600 MB"
            greedy.await_answers(6000)
        assert counted(member, "apus_client_held_reads_total") > 4000
        assert served(member, method) == received(member, method)


JSON_GET = b'{"key": "bGFyZ2U="}'


def test_reads_in_json_wait_too():
    with store_with_large_answers(["--read-window=100"]) as (cluster, member):
        with contextlib.closing(Connection(member.endpoint)) as greedy:
            greedy.send_all(b"/v3/kv/range", [JSON_GET] * 2000, form=json_request)
            until(lambda: received(member, "Range") == 2000)
            settle(cluster, member.endpoint)
            assert served(member, "Range") < 500
            greedy.await_answers(2000)
        assert served(member, "Range") == received(member, "Range")


def test_requests_ahead_on_http1_wait_for_earlier_answers_to_be_taken():
    head = b"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % len(JSON_GET)
    with store_with_large_answers() as (cluster, member), \
            socket.create_connection(("127.0.0.1", member.client_port), timeout=20) as greedy:
        greedy.sendall((head + JSON_GET) * 1000)
        greedy.shutdown(socket.SHUT_WR)
        settle(cluster, member.endpoint)
        assert served(member, "Range") < 300
        with greedy.makefile("rb") as answers:
            assert answers.read().count(b"HTTP/1.1 200 OK") == 1000


def test_a_flood_of_scrapes_is_bounded(api):
    with Cluster(("apus",)) as cluster, contextlib.closing(Connection(cluster.endpoints[0])) as greedy:
        member, = cluster.members
        greedy.send_all(b"/metrics", [b""] * 3000, form=json_request)
        greedy.send_all(b"/etcdserverpb.KV/Put", [api.rpc.PutRequest(key=b"k").SerializeToString()])
        until(lambda: served(member, "Put") == 1)
        greedy.await_answers(3001)
        # 256 are under way, and some fit into the sockets. The others are refused.
        assert 256 <= member.metric('promhttp_metric_handler_requests_total{code="200"') < 1000


def test_a_held_call_meets_its_deadline_and_plain_writes_pass_it(api):
    with store_with_large_answers(["--read-window=1"]) as (cluster, member), contextlib.closing(Connection(member.endpoint)) as greedy:
        greedy.send_all(RANGE, [api.rpc.RangeRequest(key=b"large").SerializeToString()] * 1000)
        late, plain = (api.rpc.PutRequest(key=key, prev_kv=key == b"late").SerializeToString() for key in (b"late", b"plain"))
        greedy.send_all(b"/etcdserverpb.KV/Put", [late], form=functools.partial(request, fields=literal(b"grpc-timeout", b"500m")))
        greedy.send_all(b"/etcdserverpb.KV/Put", [plain])
        until(lambda: served(member, "Put", "DeadlineExceeded") == 1 and served(member, "Put") == 3)
        assert served(member, "Range") < 1000
        greedy.await_answers(1002)
        assert cluster.ctl("get", "late", "q", "--keys-only", check=True).stdout.split() == ["plain"]


def test_leases_are_renewed_while_millions_of_keys_are_deleted(api):
    with Cluster() as cluster, contextlib.ExitStack() as stack:
        members = [cluster.leader(), cluster.followers()[0]]
        fill(members[0].endpoint, 2_000_000, size=1)
        for line in ("user add root:r", "user grant-role root root", "user add ann:a", "role add locks",
                     "role grant-permission locks readwrite --prefix lock/", "user grant-role ann locks", "auth enable"):
            cluster.ctl(*line.split(), check=True)
        channels = [stack.enter_context(open_channel(member.endpoint)) for member in members]
        root, ann = (
            {"timeout": 60, "metadata": [("token", api.grpc.AuthStub(channels[0]).Authenticate(
                api.rpc.AuthenticateRequest(name=name, password=name[0]), timeout=20).token)]} for name in ("root", "ann"))
        api.grpc.LeaseStub(channels[0]).LeaseGrant(api.rpc.LeaseGrantRequest(ID=1, TTL=600), **ann)
        for channel, key in zip(channels, (b"lock/a", b"lock/b")):
            before = api.grpc.KVStub(channel).Put(api.rpc.PutRequest(key=key, lease=1), **ann).header.revision

        def status(channel):
            return api.grpc.MaintenanceStub(channel).Status(api.rpc.StatusRequest(), **root)

        # A follower can answer a put before the leader has applied it.
        until(lambda: all(status(channel).header.revision == before for channel in channels))
        index = max(status(channel).raftIndex for channel in channels)
        deletion = api.grpc.KVStub(channels[0]).DeleteRange.future(api.rpc.DeleteRangeRequest(**LIST), **root)
        until(lambda: all(status(channel).raftIndex > index for channel in channels))
        streams = [api.grpc.LeaseStub(channel).LeaseKeepAlive(iter([api.rpc.LeaseKeepAliveRequest(ID=1)] * 20), **ann)
                   for channel in channels]
        assert [answer.TTL for stream in streams for answer in stream] == [600] * 40
        assert [status(channel).header.revision for channel in channels] == [before] * 2, "both are still deleting"
        # On a busy machine its caller is told after 7 s that it takes too long, as by etcd, and it goes on.
        deletion.cancel()
        until(lambda: status(channels[0]).header.revision == before + 1, 60)
        assert api.grpc.KVStub(channels[0]).Range(api.rpc.RangeRequest(**LIST, count_only=True), **root).count == 0


def test_reads_beyond_a_full_queue_are_refused(api):
    with Cluster(("apus",), flags=["--client-queue-bytes=100000"]) as cluster:
        member, = cluster.members
        cluster.ctl("put", "large", stdin="v" * 1_000_000, check=True)
        with contextlib.closing(Connection(member.endpoint)) as greedy:
            greedy.send_all(RANGE, [api.rpc.RangeRequest(key=b"large", range_end=b"m").SerializeToString()] * 1000)
            until(lambda: received(member, "Range") == 1000)
            greedy.await_answers(1000)
        # 256 are under way, 97 wait, and the answers of some fit into the sockets.
        refused = counted(member, "apus_client_refused_reads_total")
        assert 500 < refused <= 1000 - 256 - 97
        assert (served(member, "Range", "Unknown"), served(member, "Range")) == (refused, 1000 - refused)


def test_metrics_name_who_lists_much():
    with Cluster(("apus",)) as cluster:
        member, = cluster.members
        fill(member.endpoint, 1000, size=1000)
        for span in (10, 1000):
            bench(member.endpoint, "range", "--key-space=1000", f"--span={span}", "--total=20")
        assert 20e6 < counted(member, "apus_client_long_read_bytes_total") < 21e6


def test_long_answers_that_take_turns_all_arrive_whole(api):
    """Though some of their clients go away meanwhile."""
    with Cluster(("apus",)) as cluster:
        endpoint = cluster.endpoints[0]
        fill(endpoint, 8000, size=1000)
        options = [("grpc.max_receive_message_length", -1)]
        channels = [open_channel(endpoint, options=options) for _ in range(8)]
        everything = api.rpc.RangeRequest(key=b"bench/", range_end=b"bench0")
        lists = [api.grpc.KVStub(channel).Range.future(everything, timeout=60) for channel in channels for _ in range(2)]
        first = lists[0].result()
        for channel in channels[6:]:
            channel.close()
        assert len(first.kvs) == 8000 and all(each.result().kvs == first.kvs for each in lists[:12])
        for channel in channels[:6]:
            assert api.grpc.KVStub(channel).Put(api.rpc.PutRequest(key=b"after"), timeout=20).header.revision > first.header.revision
            channel.close()
