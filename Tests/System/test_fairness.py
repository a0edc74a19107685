"""Clients take turns."""

import contextlib
import os
import re
import signal
import urllib.request

import grpc
import pytest
from harness import Cluster, until
from http2 import Connection
from load import bench, fill, memory_mib, settle


def test_metrics_name_who_writes_more_than_the_log_takes():
    with Cluster(("apus",)) as cluster:
        endpoint = cluster.members[0].client_url
        bench(endpoint, "put", "-c", "1", "-s", "2", "--total", "20")
        metrics = urllib.request.urlopen(endpoint + "/metrics", timeout=10).read().decode()
        assert "apus_client_held_writes_total{" not in metrics
        done = bench(endpoint, "put", "-c", "2", "-s", "8", "--total", "60", "--value-size", "1000000", "--key-space", "10")
        assert done["results"]["put"]["count"] == 60 and not done["errors"]
        metrics = urllib.request.urlopen(endpoint + "/metrics", timeout=10).read().decode()
        held = re.search(r'^apus_client_held_writes_total\{client="address:127.0.0.1"\} (\d+)$', metrics, re.MULTILINE)
        assert int(held[1]) > 0


def test_many_small_writes_are_held_only_beside_another_client():
    with Cluster(("apus",)) as cluster:
        endpoint = cluster.members[0].client_url
        for connections, is_held in ((1, False), (2, True)):
            done = bench(endpoint, "put", "-c", str(connections), "-s", "500", "--total", "5000")
            assert done["results"]["put"]["count"] == 5000 and not done["errors"]
            metrics = urllib.request.urlopen(endpoint + "/metrics", timeout=10).read().decode()
            assert ("apus_client_held_writes_total{" in metrics) == is_held


def metric(endpoint, series):
    metrics = urllib.request.urlopen(f"http://{endpoint}/metrics", timeout=10).read().decode()
    return float(re.search(rf"^{series}.* (\S+)$", metrics, re.MULTILINE)[1])


def counted(endpoint, name):
    return metric(endpoint, f'{name}{{client="address:127.0.0.1"}}')


def received(endpoint, method):
    return metric(endpoint, f'grpc_server_msg_received_total{{grpc_method="{method}"')


def served(endpoint, method, code="OK"):
    return metric(endpoint, f'grpc_server_handled_total{{grpc_code="{code}",grpc_method="{method}"')


def test_a_full_queue_refuses_its_own_client_alone(api):
    with Cluster(flags=["--write-window-bytes=1000", "--client-queue-bytes=5000", "--election-timeout=3000"]) as cluster:
        endpoint, followers = cluster.leader().endpoint, cluster.followers()
        greedy, modest = (api.grpc.KVStub(grpc.insecure_channel(endpoint, options=[("grpc.use_local_subchannel_pool", 1)]))
                          for _ in range(2))
        request = api.rpc.PutRequest(key=b"k", value=b"v" * 1000)
        greedy.Put(request, timeout=10)
        for follower in followers:
            follower.signal(signal.SIGSTOP)
        # One is in the log, five wait.
        calls = [greedy.Put.future(request, timeout=10) for _ in range(7)]
        until(lambda: any(call.done() for call in calls), 5)
        calls.append(modest.Put.future(request, timeout=10))
        until(lambda: received(endpoint, "Put") == 9, 5)
        for follower in followers:
            follower.signal(signal.SIGCONT)
        (refused,) = (call for call in calls if call.exception())
        assert (refused.code(), refused.details()) == (grpc.StatusCode.UNKNOWN, "etcdserver: too many requests")
        assert "--client-queue-bytes" in dict(refused.trailing_metadata())["apus-hint"]
        # Each thread has a window of its own, in which the modest client's put need not wait.
        assert counted(endpoint, "apus_client_held_writes_total") in ({5, 6} if "ETCD_IO_THREADS" in os.environ else {6})
        assert counted(endpoint, "apus_client_refused_writes_total") == 1


RANGE = b"/etcdserverpb.KV/Range"


@pytest.mark.parametrize("wanted", [
    {"key": b"large"}, {"key": b"large", "serializable": True}, {"key": b"bench/", "range_end": b"bench0"},
], ids=["gets", "serializable gets", "lists"])
def test_reads_wait_while_their_connection_takes_no_answers(api, wanted):
    with Cluster(("apus",)) as cluster:
        endpoint = cluster.endpoints[0]
        fill(endpoint, 100, size=1000)
        cluster.ctl("put", "large", stdin="v" * 100_000, check=True)
        before = memory_mib(cluster, "RssAnon")
        with contextlib.closing(Connection(endpoint)) as greedy:
            greedy.send_all(RANGE, [api.rpc.RangeRequest(**wanted).SerializeToString()] * 6000)
            until(lambda: received(endpoint, "Range") == 6000)
            settle(cluster, endpoint)  # others are answered
            assert memory_mib(cluster, "RssAnon") - before < 250, "the answers have 600 MB"
            greedy.await_answers(6000)
        assert counted(endpoint, "apus_client_held_reads_total") > 4000
        assert served(endpoint, "Range") == received(endpoint, "Range")


def test_reads_beyond_a_full_queue_are_refused(api):
    with Cluster(("apus",), flags=["--client-queue-bytes=100000"]) as cluster:
        endpoint = cluster.endpoints[0]
        cluster.ctl("put", "large", stdin="v" * 1_000_000, check=True)
        with contextlib.closing(Connection(endpoint)) as greedy:
            greedy.send_all(RANGE, [api.rpc.RangeRequest(key=b"large", range_end=b"m").SerializeToString()] * 1000)
            until(lambda: received(endpoint, "Range") == 1000)
            greedy.await_answers(1000)
        # 256 are under way, 97 wait, and the answers of some fit into the sockets.
        refused = counted(endpoint, "apus_client_refused_reads_total")
        assert 500 < refused <= 1000 - 256 - 97
        assert (served(endpoint, "Range", "Unknown"), served(endpoint, "Range")) == (refused, 1000 - refused)


def test_metrics_name_who_lists_much():
    with Cluster(("apus",)) as cluster:
        endpoint = cluster.endpoints[0]
        fill(endpoint, 1000, size=1000)
        for span in (10, 1000):
            bench(endpoint, "range", "--key-space=1000", f"--span={span}", "--total=20")
        assert 20e6 < counted(endpoint, "apus_client_long_read_bytes_total") < 21e6


def test_long_answers_that_take_turns_all_arrive_whole(api):
    """Though some of their clients go away meanwhile."""
    with Cluster(("apus",)) as cluster:
        endpoint = cluster.endpoints[0]
        fill(endpoint, 8000, size=1000)
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.max_receive_message_length", -1)]
        channels = [grpc.insecure_channel(endpoint, options=options) for _ in range(8)]
        everything = api.rpc.RangeRequest(key=b"bench/", range_end=b"bench0")
        lists = [api.grpc.KVStub(channel).Range.future(everything, timeout=60) for channel in channels for _ in range(2)]
        first = lists[0].result()
        for channel in channels[6:]:
            channel.close()
        assert len(first.kvs) == 8000 and all(each.result().kvs == first.kvs for each in lists[:12])
        for channel in channels[:6]:
            assert api.grpc.KVStub(channel).Put(api.rpc.PutRequest(key=b"after"), timeout=20).header.revision > first.header.revision
            channel.close()
