"""A founder that was emptied after it has acknowledged a write is refused under its old ID. Real founders are not held up."""

import contextlib
import errno
import shutil
import time

import grpc
import pytest
from kit import open_channel, protos, until
from kit.client import Client

from .injectors import FaultCluster

# A leader must outlast a few slow syncs of a voter that it needs.
PATIENT = ["--election-timeout=3000"]
PASSIVE = ["--election-timeout=50000", "--initial-election-tick-advance=false"]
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


def listed_urls(member, by):
    api = protos.load()
    with open_channel(by.endpoint) as channel:
        members = api.grpc.ClusterStub(channel).MemberList(api.rpc.MemberListRequest(), timeout=10).members
    return [url for other in members if other.name == member.name for url in other.clientURLs]


def vote_alone(member):
    """A candidate's election timer stands still until its vote is durable, so the second election proves the first vote."""
    member.start()
    until(lambda: member.log_since_start().count("became candidate at term") > 1, 30, "two elections")
    member.kill()


@pytest.mark.parametrize("has_voted", [False, True], ids=["alone", "after a vote for another"])
def test_an_emptied_founder_is_refused_after_it_has_run_alone_without_pre_votes(has_voted):
    with FaultCluster(5, flags=["--pre-vote=false"]) as cluster:
        emptied, candidate, *others = cluster.members
        for member in cluster.members:
            member.stop()
        shutil.rmtree(emptied.data)
        if has_voted:
            empty(candidate)
            emptied.flags = PASSIVE
            emptied.start()
            candidate.start()
            emptied.wait_log("became follower at term")
            emptied.stop()
            candidate.stop()
            emptied.flags = []
        vote_alone(emptied)
        start_together(others)
        assert emptied.start().process.wait(15) == 1
        assert "has already been bootstrapped" in emptied.log_since_start()


def test_the_next_wal_segment_is_prepared_after_the_first_entry_and_not_after_a_vote():
    """Otherwise a first leader's entry waits behind a sync of zeros, and a kill during that sync loses it."""
    with FaultCluster(2, flags=["--pre-vote=false"]) as cluster:
        founder = cluster.members[0]
        wal = founder.data / "member" / "wal"
        empty(*cluster.members)
        vote_alone(founder)
        assert not list(wal.glob("[01].tmp"))
        start_together(cluster.members)
        until(lambda: list(wal.glob("[01].tmp")), 30, "prepared segment")


def test_an_intact_founder_that_is_listed_before_its_first_snapshot_is_admitted():
    flags = ["--pre-vote=false", "--snapshot-count=10", "--snapshot-catchup-entries=5"]
    with FaultCluster(3, flags=flags, shimmed=True) as cluster:
        late, *others = cluster.members
        empty(*cluster.members)
        start_together(others)
        client = Client(protos.load(), others[0].endpoint)
        for _ in range(100):
            client.put(b"k", b"v")
            time.sleep(0.02)  # The Raft log is trimmed only after the store's commits.
        late.flags = PASSIVE
        late.disk(("write", "/snap/", "delay", 60_000, -1))
        late.start()
        until(late.disk_hits, 30, "the snapshot")
        until(lambda: listed_urls(late, by=others[0]), 30, "the founder's client URLs")
        for member in cluster.members:
            member.kill()
        late.flags = []
        late.disk()
        vote_alone(late)
        start_together(others)
        late.start().wait_ready()
        assert Client(protos.load(), late.endpoint).get(b"k").kvs[0].version == 100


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


@pytest.mark.parametrize("flags", [PATIENT, []], ids=["one term", "the leader steps down"])
def test_a_founder_is_listed_with_its_first_write_beside_a_hung_peer(flags):
    """It cannot learn the version of the paused follower, which its regular announcement waits for."""
    with FaultCluster(3, flags=flags, shimmed=True) as cluster:
        new, *others = cluster.members
        empty(*cluster.members)
        new.start().wait_log("starting local member")
        new.disk(SLOW_SYNC)
        new.pause()
        start_together(others)
        leader, follower = leader_and_follower(cluster, others)
        follower.pause()
        new.resume()
        new.wait_log("elected leader")
        Client(protos.load(), leader.endpoint).put(b"k", b"v", timeout=30)
        new.kill()
        shutil.rmtree(new.data)
        new.disk()
        assert new.start().process.wait(30) == 1
        assert "has already been bootstrapped" in new.log_since_start()


@contextlib.contextmanager
def first_leader_beside_a_hung_peer(fault):
    """Its regular announcement waits for the paused peer's version. Followers that run etcd announce themselves at once.
    The fault of its disk begins after its vote."""
    with FaultCluster(5, shimmed=True, kinds=("apus", "apus", "etcd35", "etcd35", "etcd35")) as cluster:
        leader, hung, *followers = cluster.members
        empty(*cluster.members)
        for member in cluster.members[1:]:
            member.flags = PASSIVE
        leader.start().wait_log("starting local member")
        leader.disk(("sync", "/wal/", "delay", 2000, -1))
        hung.start()
        leader.wait_log("peer became active")  # The leader does not wait for a peer that has never connected.
        hung.pause()
        for member in followers:
            member.start()
        until(leader.disk_hits, 60, "the sync of the vote")
        leader.disk(fault)
        followers[0].wait_ready()
        yield leader, followers


@pytest.mark.parametrize("delay", [2000, 60_000], ids=["slow disk", "hung disk"])
def test_a_first_leader_is_listed_before_the_first_write_beside_a_hung_peer(delay):
    with first_leader_beside_a_hung_peer(("sync", "/wal/", "delay", delay, -1)) as (leader, followers):
        Client(protos.load(), followers[0].endpoint).put(b"k", b"v", timeout=30)
        assert listed_urls(leader, by=followers[0])


@pytest.mark.parametrize("is_emptied", [False, True], ids=["intact", "emptied"])
def test_a_provisional_listing_refuses_a_first_leader_only_if_it_was_emptied(is_emptied):
    with first_leader_beside_a_hung_peer(("write", ".wal", "delay", 60_000, -1)) as (leader, followers):
        leader.kill()
        url = f"http://{leader.endpoint}"
        assert listed_urls(leader, by=followers[0]) == [url, url]
        leader.disk()
        if is_emptied:
            shutil.rmtree(leader.data)
            assert leader.start().process.wait(30) == 1
            assert "has already been bootstrapped" in leader.log_since_start()
        else:
            for member in followers:
                member.stop()
                member.flags = []
            start_together([leader, *followers])
            assert listed_urls(leader, by=leader) == [url]


@pytest.mark.parametrize("candidate", ["the founder that met it", "the other founder"])
def test_a_member_from_before_a_new_founding_does_not_hold_up_the_first_election(candidate):
    with FaultCluster(3) as cluster:
        new, other, old = cluster.members
        empty(*cluster.members)
        start_together([other, old])
        empty(other)
        old.stop()
        old.flags = PASSIVE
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
