"""On slow disks and across regions, a cluster has a leader, and the right one."""

import contextlib
import time

from kit import Cluster, poll, until

from .calls import Calls
from .injectors import FaultCluster

QUICK = ["--heartbeat-interval=30", "--election-timeout=300"]


def slow_syncs(milliseconds, times=-1):
    return ("sync", "/wal/", "delay", milliseconds, times)


def test_an_election_ends_although_syncs_take_longer_than_its_timeout():
    with FaultCluster(3, QUICK, shimmed=True) as cluster:
        leader, survivors = cluster.leader(), cluster.followers()
        for member in survivors:
            member.disk(slow_syncs(700))
        leader.kill()
        until(lambda: not cluster.ctl("put", "key", "value", endpoints=[survivors[0].endpoint]).returncode, 30)


def test_the_successor_of_a_stopped_leader_outlasts_a_slow_voter():
    """The slow voter's sync outlasts two quorum checks."""
    with FaultCluster(3, ["--election-timeout=2000"], shimmed=True) as cluster, contextlib.ExitStack() as stack:
        leader, (successor, slow) = Calls(cluster.leader(), stack), cluster.followers()
        client, term = Calls(successor, stack), leader.member.status(10).raftTerm
        slow.disk(slow_syncs(5000, times=1))
        leader.put()
        leader.member.stop()
        client.put()
        status = successor.status(10)
        assert (status.leader, status.raftTerm) == (status.header.member_id, term + 1)


def test_leases_are_renewed_while_a_needed_voter_syncs_the_new_term():
    with FaultCluster(3, shimmed=True) as cluster, contextlib.ExitStack() as stack:
        leader, (successor, slow) = cluster.leader(), cluster.followers()
        client, target = Calls(successor, stack), successor.status(10).header.member_id
        lease = client.leases.LeaseGrant(client.rpc.LeaseGrantRequest(TTL=3), timeout=10).ID
        client.put(lease)
        slow.disk(slow_syncs(6000, times=1))
        cluster.ctl("move-leader", f"{target:x}", endpoints=[leader.endpoint], check=True)
        # The successor counts leases down once it has committed in its term, for which it needs the old leader.
        assert client.renew(lease) == 3
        leader.stop()
        end = time.monotonic() + 7
        while time.monotonic() < end:
            assert client.renew(lease) == 3
            time.sleep(0.2)
        assert client.look_up(lease).keys == [b"k"]


def test_a_single_member_restarts_on_a_slow_disk():
    with Cluster(("apus",), flags=QUICK) as cluster:
        (member,) = cluster.members
        member.kill()
        member.flags = ["--unsafe-sync-delay=700ms"]
        member.start().wait_ready()
        cluster.ctl("put", "key", "value", check=True)


def test_one_stall_among_slow_disks_moves_nothing():
    with FaultCluster(3, shimmed=True) as cluster, contextlib.ExitStack() as stack:
        leader = Calls(cluster.leader(), stack)
        for member in cluster.members:
            member.disk(slow_syncs(5000, times=1) if member is leader.member else slow_syncs(1100))
        for _ in range(3):
            leader.put()
        assert "handing over" not in leader.member.log_text()


def test_slow_disks_do_not_send_the_leader_far_away():
    with FaultCluster(3, proxied=True, shimmed=True) as cluster, contextlib.ExitStack() as stack:
        leader, (near, far) = Calls(cluster.leader(), stack), cluster.followers()
        pairs = [(far.name, member.name) for member in (leader.member, near)]
        cluster.links({link: {"delay": [0.04, 0]} for pair in pairs for link in (pair, pair[::-1])})
        leader.member.disk(slow_syncs(600))
        until(lambda: leader.put() and "much slower than the others" in leader.member.log_text(), 60)
        assert not poll(lambda: leader.put() and cluster.leader_now() is not leader.member, 1)
