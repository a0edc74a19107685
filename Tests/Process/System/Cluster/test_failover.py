"""Members are killed, paused and left behind; nothing acknowledged is lost, nothing stale is read."""

import signal
import threading
import time

import grpc
import pytest
from kit import Cluster, Writer, until
from kit.client import Client, expect_equal_hashes
from kit.load import bench


def expect_all(api, cluster, acknowledged):
    for member in cluster.members:
        client = Client(api, member.endpoint)
        answer = client.kv.Range(api.rpc.RangeRequest(key=b"load/", range_end=b"load0"), timeout=20, wait_for_ready=True)
        stored = {kv.key: kv.value for kv in answer.kvs}
        missing = [key for key, value in acknowledged.items() if stored.get(key) != value]
        assert not missing, f"{member.name} lost {len(missing)} of {len(acknowledged)}: {missing[:3]}"


@pytest.mark.alone
def test_kill_leader_under_load(api):
    with Cluster() as cluster:
        leader = cluster.leader()
        survivors = [m for m in cluster.members if m is not leader]
        writers = [Writer(cluster, [m.endpoint], timeout=0.4) for m in survivors]
        for each in writers:
            each.start()
            each.wait_for(500, 20)
        leader.kill()
        # How soon is counted in ticks by ElectionTests, and measured by `scripts/test faults --full --measure`.
        for each in writers:
            each.wait_for(500, 20)
        leader.start()
        leader.wait_ready()
        for each in writers:
            each.wait_for(200, 20)
            each.stop()
        for each in writers:
            each.expect_kept()
        expect_equal_hashes(api, cluster)


def test_puts_to_followers_wait_for_the_next_leader(api):
    """Nobody reigns for about a second after a leader's end: what a follower is asked then must not be
    sent to the dead, or its caller would wait for nothing until the request timeout."""
    with Cluster() as cluster:
        leader = cluster.leader()
        followers = [Client(api, m.endpoint) for m in cluster.members if m is not leader]
        for client in followers:
            client.put(b"warm", b"up")
        leader.kill()
        until(lambda: all(m.metric("etcd_network_active_peers") == 1 for m in cluster.members if m is not leader),
              what="lost peer", interval=0.01)
        puts = []
        for number in range(20):
            key = b"load/%d" % number
            call = followers[number % 2].kv.Put.future(api.rpc.PutRequest(key=key, value=b"%d" % number), timeout=4)
            puts.append(call)
            time.sleep(0.02)
        for call in puts:
            call.result()
        leader.start()
        leader.wait_ready()
        expect_all(api, cluster, {b"load/%d" % n: b"%d" % n for n in range(20)})


def test_kill_all_at_once(api):
    with Cluster() as cluster:
        writers = [Writer(cluster, [m.endpoint], timeout=0.4) for m in cluster.members]
        for each in writers:
            each.start()
        for each in writers:
            each.wait_for(100, 20)
        for member in cluster.members:
            member.signal(signal.SIGKILL)
        for member in cluster.members:
            member.process.wait()
        for each in writers:
            each.stop()
        for member in cluster.members:
            member.start()
        for member in cluster.members:
            member.wait_ready()
        for each in writers:
            each.expect_kept()
        expect_equal_hashes(api, cluster)


def test_paused_leader_serves_nothing_stale(api):
    with Cluster() as cluster:
        old = cluster.leader()
        client = Client(api, old.endpoint)
        client.put(b"k", b"old")
        waiting = []
        stop = threading.Event()

        def read():
            # A read is in flight at any moment, also while the leader wakes up.
            while not stop.is_set():
                called = time.monotonic()
                try:
                    answer = client.get(b"k", timeout=9)
                    waiting.append((called, answer.kvs[0].value))
                except grpc.RpcError:
                    pass

        readers = [threading.Thread(target=read, daemon=True) for _ in range(4)]
        for each in readers:
            each.start()
        until(lambda: len(waiting) >= 100, what="reads")
        old.signal(signal.SIGSTOP)
        time.sleep(3)
        others = [m for m in cluster.members if m is not old]
        until(lambda: Client(api, others[0].endpoint).put(b"k", b"new", timeout=2), 5, "new leader", despite=grpc.RpcError)
        written = time.monotonic()
        time.sleep(2)
        woken = time.monotonic()
        old.signal(signal.SIGCONT)
        until(lambda: sum(called > woken for called, _ in waiting) >= 100, what="reads at the old leader")
        stop.set()
        for each in readers:
            each.join(12)
        stale = [entry for entry in waiting if entry[0] > written and entry[1] == b"old"]
        assert not stale
        assert any(called > woken and value == b"new" for called, value in waiting), "the old leader must serve again"
        assert cluster.leader() is not None


def test_member_far_behind_comes_back_through_a_snapshot(api):
    with Cluster(flags=["--snapshot-count", "50", "--snapshot-catchup-entries", "50"]) as cluster:
        behind = cluster.followers()[0]
        behind.stop()
        others = [m for m in cluster.members if m is not behind]
        for member in others:
            report = bench(member.endpoint, "put", "--key-space=700", "--value-size=8", "--total=500", "--streams=32")
            assert report["results"]["put"]["count"] == 500, report
        for member in others:
            member.wait_snapshot(500)
        behind.start()
        behind.wait_ready()
        behind.wait_log("applied snapshot")
        until(lambda: any("sent database snapshot" in member.log_text() for member in others), what="report of the sender")
        expect_equal_hashes(api, cluster)
        # And the restored member survives a restart on its own data.
        behind.kill()
        behind.start()
        behind.wait_ready()
        expect_equal_hashes(api, cluster)
