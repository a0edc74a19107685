"""A new member that was emptied does not return under its ID."""

import shutil
import time

import grpc
import pytest
from kit import protos, until
from kit.client import Client

from .injectors import FaultCluster

# A leader must outlast a few slow syncs of a voter that it needs.
PATIENT = ["--election-timeout=3000"]
SLOW_SYNC = ("sync", "/wal/", "delay", 500, -1)


def empty(*members):
    for member in members:
        member.stop()
        shutil.rmtree(member.data)


def start_together(members):
    for member in members:
        member.start()
    for member in members:
        member.wait_ready()


def leader_and_follower(cluster, pair):
    leader = cluster.leader()
    return leader, next(member for member in pair if member is not leader)


def expect_refusal(member):
    assert member.start().process.wait(30) == 1
    assert "has already been bootstrapped" in member.log_since_start()


def lose_disk_after_a_write(new, leader):
    """The leader steps down, so that no heartbeat can tell the member that it lacks entries."""
    new.kill()
    shutil.rmtree(new.data)
    until(lambda: not leader.metric("etcd_server_is_leader"), 30, "the leader to step down")


def test_an_emptied_founder_is_refused_after_it_has_run_alone_without_pre_votes():
    with FaultCluster(3, flags=["--pre-vote=false"]) as cluster:
        emptied, *others = cluster.members
        for member in cluster.members:
            member.stop()
        shutil.rmtree(emptied.data)
        emptied.start()
        emptied.wait_log("candidate at term")
        time.sleep(2)  # for the sync of its vote
        emptied.stop()
        start_together(others)
        expect_refusal(emptied)


def test_a_founder_that_is_not_listed_yet_does_not_respond_before_its_sync():
    """An early response would let it acknowledge writes long before the cluster lists it."""
    with FaultCluster(3, shimmed=True) as cluster:
        new, *others = cluster.members
        empty(*cluster.members)
        new.start().wait_log("starting local member")
        new.disk(("sync", "/wal/", "delay", 60_000, -1))
        start_together(others)
        new.wait_log("elected leader")
        leader, follower = leader_and_follower(cluster, others)
        client = Client(protos.load(), leader.endpoint)
        client.get(b"k", timeout=10)
        follower.kill()
        with pytest.raises(grpc.RpcError):
            client.get(b"k", timeout=1)
        new.kill()


@pytest.mark.parametrize("has_started_unheard", [False, True])
def test_an_emptied_founder_is_refused_after_it_has_acknowledged_a_write(has_started_unheard):
    """It announces itself late, because it waits for the version of the paused follower."""
    with FaultCluster(3, flags=PATIENT, shimmed=True) as cluster:
        new, *others = cluster.members
        empty(*cluster.members)
        new.start().wait_log("starting local member")
        new.disk(SLOW_SYNC)
        new.pause()
        start_together(others)
        leader, follower = leader_and_follower(cluster, others)
        follower.pause()
        new.resume()
        Client(protos.load(), leader.endpoint).put(b"k", b"v", timeout=20)
        lose_disk_after_a_write(new, leader)
        if has_started_unheard:
            leader.pause()
            new.start().wait_log("starting local member")
            new.kill()
            leader.resume()
        expect_refusal(new)


def test_an_emptied_voter_from_member_add_is_refused_after_it_has_acknowledged_a_write():
    """It announces itself late, because it must first apply its own addition."""
    with FaultCluster(2, flags=[*PATIENT, "--strict-reconfig-check=false"], shimmed=True) as cluster:
        leader, follower = leader_and_follower(cluster, cluster.members)
        new = cluster.new_member("apus", "m3")
        new.disk(SLOW_SYNC)
        cluster.join(new, learner=False).wait_log("elected leader")
        follower.kill()
        Client(protos.load(), leader.endpoint).put(b"k", b"v", timeout=20)
        lose_disk_after_a_write(new, leader)
        expect_refusal(new)
