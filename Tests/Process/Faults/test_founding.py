"""A founder that crashes in its first moments can start again, but one that was emptied cannot."""

import contextlib
import shutil
import time

import pytest
from kit import until

from .injectors import FaultCluster

HANGING_WAL = ("write", "/wal/", "delay", 60_000, -1)


@contextlib.contextmanager
def unstarted(**options):
    with contextlib.ExitStack() as stack:
        cluster = FaultCluster(3, shimmed=True, **options)
        stack.push(cluster.__exit__)
        yield cluster


def expect_restart(cluster, founder):
    founder.disk()
    founder.start().wait_ready()
    cluster.ctl("put", "key", "value", endpoints=[founder.endpoint], check=True)


@pytest.mark.parametrize("leader", ["apus", "etcd35"])
def test_a_follower_that_has_stored_nothing_from_its_leader_starts_again(leader):
    with unstarted(kinds=(leader, leader, "apus")) as cluster:
        *others, founder = cluster.members
        founder.start().wait_log("added remote peer")
        founder.disk(HANGING_WAL)
        founder.pause()
        for member in others:
            member.start()
        for member in others:
            member.wait_ready()
        founder.resume()
        founder.wait_log("elected leader")
        time.sleep(1)  # for an announcement that would come too early
        founder.kill()
        expect_restart(cluster, founder)


@pytest.mark.parametrize("pre_vote", ["true", "false"])
def test_a_first_leader_that_has_stored_only_its_vote_starts_again(pre_vote):
    with unstarted(flags=[f"--pre-vote={pre_vote}"]) as cluster:
        *others, founder = cluster.members
        for member in others:
            member.flags = ["--election-timeout=50000"]
            member.start().wait_log("added remote peer")
            member.disk(("write", "/wal/", "delay", 3000, 1))
        founder.flags = ["--election-timeout=5000"]
        founder.start()
        # A voter syncs its vote only after the candidate has synced its own.
        until(lambda: any(member.disk_hits() for member in others), 30, what="a vote")
        founder.disk(HANGING_WAL)
        until(lambda: founder.client_url in cluster.ctl("member", "list", endpoints=[others[0].endpoint]).stdout,
              30, what="its announcement")
        for member in cluster.members:
            member.kill()
            member.flags = ()
        for member in others:
            member.disk()
            member.start()
        for member in others:
            member.wait_ready()
        expect_restart(cluster, founder)


def test_an_emptied_founder_is_refused_after_it_has_run_alone_without_pre_votes():
    with FaultCluster(3, flags=["--pre-vote=false"]) as cluster:
        emptied, *others = cluster.members
        for member in cluster.members:
            member.stop()
        shutil.rmtree(emptied.data)
        emptied.start()
        emptied.wait_log("candidate at term")
        time.sleep(2)  # for the sync of a term that it must not have raised
        emptied.stop()
        for member in others:
            member.start()
        for member in others:
            member.wait_ready()
        assert emptied.start().process.wait(15) == 1
        assert "has already been bootstrapped" in emptied.log_since_start()
