"""A new member that was emptied is refused under its old ID, or at least does no harm. Real founders are not held up."""

import errno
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


def expect_write_to_survive(new, leader, follower):
    """Only the leader and the new member hold the write. The leader fails soon after the emptied member has started."""
    Client(protos.load(), leader.endpoint).put(b"k", b"v", timeout=20)
    new.kill()
    follower.kill()
    leader.stop()
    shutil.rmtree(new.data)
    leader.flags = ["--election-timeout=50000"]  # so that it does not repair the emptied member
    leader.start().wait_log("added remote peer")
    # The leader fails after the member's first question, but before they can connect.
    new.disk(("sync", "/wal", "delay", 2000, 1))
    hits = new.disk_hits()
    new.start()
    until(lambda: not new.running or new.disk_hits() > hits, 30, "a sync or a refusal")
    leader.kill()
    follower.flags = ["--election-timeout=500"]
    follower.start().wait_log("pre-candidate")
    # On a busy machine, the leader may have listed the member after all.
    until(lambda: "supporting no leader" in new.log_since_start() or "been bootstrapped" in new.log_since_start(), 30, "a refusal")
    time.sleep(2)  # for an election that must not succeed
    assert "elected leader" not in follower.log_since_start()
    leader.flags = []
    leader.start().wait_ready()
    assert Client(protos.load(), leader.endpoint).get(b"k", timeout=20).kvs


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
        assert emptied.start().process.wait(15) == 1
        assert "has already been bootstrapped" in emptied.log_since_start()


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


def test_a_founder_that_is_emptied_before_it_is_listed_loses_no_write():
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
        expect_write_to_survive(new, leader, follower)


def test_an_added_voter_that_is_emptied_before_it_is_listed_loses_no_write():
    """It announces itself late, because it must first apply its own addition."""
    with FaultCluster(2, flags=[*PATIENT, "--strict-reconfig-check=false"], shimmed=True) as cluster:
        leader, follower = leader_and_follower(cluster, cluster.members)
        new = cluster.new_member("apus", "m3")
        new.disk(SLOW_SYNC)
        cluster.join(new, learner=False).wait_log("elected leader")
        follower.kill()
        expect_write_to_survive(new, leader, follower)


@pytest.mark.parametrize("candidate", ["the founder that met it", "the other founder"])
def test_a_member_from_before_a_new_founding_does_not_hold_up_the_first_election(candidate):
    with FaultCluster(3) as cluster:
        new, other, old = cluster.members
        empty(*cluster.members)
        start_together([other, old])
        empty(other)
        old.stop()
        old.flags = ["--election-timeout=50000", "--initial-election-tick-advance=false"]
        hesitant = other if candidate == "the founder that met it" else new
        hesitant.flags = ["--election-timeout=5000", "--initial-election-tick-advance=false"]
        old.start().wait_log("added remote peer")
        new.start().wait_log("starting local member")
        old.stop()
        other.start().wait_ready()
        Client(protos.load(), new.endpoint).put(b"k", b"v", timeout=20)


def test_a_store_does_not_keep_its_tie_to_a_deleted_wal_on_a_full_disk():
    with FaultCluster(2, shimmed=True) as cluster:
        founder, other = cluster.members
        empty(*cluster.members)
        founder.start().wait_log("starting local member")
        founder.kill()
        shutil.rmtree(founder.data / "member" / "wal")
        # The start syncs the founding entries, and then marks its run in the WAL.
        founder.disk(("sync", ".wal", "delay", 2000, 1))
        founder.start()
        until(founder.disk_hits, 30, "the first sync")
        founder.disk(("write", ".wal", "errno", errno.ENOSPC, 1))
        other.start()
        founder.wait_ready()
        founder.stop()
        founder.disk()
        founder.start().wait_ready()
