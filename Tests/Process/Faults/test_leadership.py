"""On slow disks and across regions, a cluster has a leader, and the right one."""

import contextlib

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
