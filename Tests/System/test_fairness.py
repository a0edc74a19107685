"""Clients take turns."""

import os
import re
import signal
import urllib.request

import grpc
from harness import Cluster
from load import bench, fill
from test_mixed_edges import until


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


def counted(endpoint, name):
    metrics = urllib.request.urlopen(f"http://{endpoint}/metrics", timeout=10).read().decode()
    return float(re.search(rf'^{name}{{client="address:127.0.0.1"}} (\S+)$', metrics, re.MULTILINE)[1])


def received_puts(endpoint):
    metrics = urllib.request.urlopen(f"http://{endpoint}/metrics", timeout=10).read().decode()
    return int(re.search(r'^grpc_server_msg_received_total{grpc_method="Put".*} (\d+)$', metrics, re.MULTILINE)[1])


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
        until(lambda: received_puts(endpoint) == 9, 5)
        for follower in followers:
            follower.signal(signal.SIGCONT)
        (refused,) = (call for call in calls if call.exception())
        assert (refused.code(), refused.details()) == (grpc.StatusCode.UNKNOWN, "etcdserver: too many requests")
        assert "--client-queue-bytes" in dict(refused.trailing_metadata())["apus-hint"]
        # Each thread has a window of its own, in which the modest client's put need not wait.
        assert counted(endpoint, "apus_client_held_writes_total") in ({5, 6} if "ETCD_IO_THREADS" in os.environ else {6})
        assert counted(endpoint, "apus_client_refused_writes_total") == 1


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
