"""Recovery under load: a follower that is far behind, and keepalives at a follower far from its leader."""

import grpc
import pytest
from kit import Cluster, open_channel, until
from kit.client import expect_equal_hashes
from kit.relay import relayed


def put(api, member, count, size):
    with open_channel(member.endpoint) as channel:
        stub = api.grpc.KVStub(channel)
        for first in range(0, count, 200):
            requests = [api.rpc.PutRequest(key=b"k%d" % (n % 50), value=b"%8d" % n * (size // 8))
                        for n in range(first, min(count, first + 200))]
            for each in [stub.Put.future(request, timeout=60) for request in requests]:
                each.result()


def segments(member):
    return len(list((member.data / "member" / "wal").glob("*.wal")))


def test_a_follower_gets_no_snapshot_while_the_wal_has_its_entries(api):
    with Cluster(flags=["--snapshot-count=500"]) as cluster:
        leader, behind = cluster.leader(), cluster.followers()[0]
        behind.stop()
        # More than the 5,000 entries that stay in memory.
        put(api, leader, 7000, 100)
        behind.start().wait_ready()
        expect_equal_hashes(api, cluster)
        assert "applied snapshot" not in behind.log_text()


def test_one_snapshot_is_enough_however_much_is_written_meanwhile(api):
    # With a long election timeout and no handover, the leader stays in office while the test fills a busy disk.
    flags = ["--snapshot-count=20", "--snapshot-catchup-entries=10", "--max-wals=1", "--election-timeout=3000",
             "--leader-handover=false"]
    with relayed(("apus",) * 3, flags) as cluster:
        leader, behind = cluster.leader(), cluster.followers()[0]
        behind.stop()
        put(api, leader, 100, 200_000)
        until(lambda: "saved snapshot" in leader.log_text())
        cluster.proxy.limit_snapshots(100_000)
        behind.start()
        until(lambda: 'snapshot_send_inflights_total{To="' in leader.metrics())
        put(api, leader, 300, 1_000_000)
        assert segments(leader) >= 4
        cluster.proxy.limit_snapshots(0)
        behind.wait_ready(60)
        # The follower serves before it has applied the 300 MB, and a read waits for all of them.
        until(lambda: expect_equal_hashes(api, cluster) or True, timeout=90, what="equal hashes", despite=(grpc.RpcError,))
        assert behind.log_text().count("applied snapshot") == 1, "\n".join(
            line for line in leader.log_text().splitlines() if "database snapshot" in line or "raft state" in line)
        until(lambda: segments(leader) <= 2, what="removal of the retained segments")


@pytest.mark.parametrize("leader_kind", ["apus", "etcd35"])
def test_one_stream_renews_many_leases_at_a_distant_follower(api, leader_kind):
    """One at a time, these renewals would take 36 s, which is beyond the deadline."""
    leases = range(1, 601)
    with relayed((leader_kind, "apus"), round_trip=0.06) as cluster:
        leader, follower = cluster.members
        cluster.move_leader(leader)
        with open_channel(leader.endpoint) as channel:
            stub = api.grpc.LeaseStub(channel)
            grants = [stub.LeaseGrant.future(api.rpc.LeaseGrantRequest(ID=n, TTL=1000 + n), timeout=60) for n in leases if n % 100]
            for each in grants:
                each.result()
        with open_channel(follower.endpoint) as channel:
            requests = (api.rpc.LeaseKeepAliveRequest(ID=n) for n in leases)
            answers = [(each.ID, each.TTL) for each in api.grpc.LeaseStub(channel).LeaseKeepAlive(requests, timeout=25)]
        assert answers == [(n, 1000 + n if n % 100 else 0) for n in leases]
