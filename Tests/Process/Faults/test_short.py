"""A minute of faults on real processes. The long runs are scripts/test faults --full."""


import pytest
from kit import until

from . import scenarios
from .injectors import ENOSPC, FaultCluster
from .run import run


def passes(name, tmp_path, **options):
    """A run that was too slow to prove anything is made again, with more time."""
    for seconds in (2.5, 5, 15):
        result = run(scenarios.ALL[name], seconds=seconds, seed=7, keep=tmp_path, **options)
        if result.verdict != "void":
            break
    assert result.verdict == "pass", result.report()


@pytest.mark.parametrize("name", ["pause-leader", "compaction", "partition", "lagging", "sync-error",
                                  "power-cut-all", "refused-leader"])
def test_scenario(name, tmp_path):
    passes(name, tmp_path)


def test_beside_etcd(tmp_path):
    """The same clients and the same checker in a cluster of both kinds."""
    passes("kill-leader", tmp_path, kinds=("apus", "etcd35", "etcd35"))


def test_full_disk_of_a_follower_stops_nobody():
    """A follower without room warns and goes on; a leader that may not hand over raises the alarm for all."""
    with FaultCluster(3, ["--leader-handover=false"], shimmed=True) as cluster:
        leader = cluster.leader_now()
        follower = next(m for m in cluster.members if m is not leader)
        full = ("write", "store.lmdb", "errno", ENOSPC, -1)
        follower.disk(full)
        cluster.ctl("put", "k", "1", check=True)
        follower.wait_log("data directory disk is full", 5)
        hits = follower.disk_hits()
        until(lambda: follower.disk_hits() > hits, what="retry of the commit")
        assert cluster.ctl("alarm", "list", check=True).stdout == ""
        for member in cluster.members:
            cluster.ctl("put", "k", "2", endpoints=[member.endpoint], check=True)
        follower.disk()
        leader.disk(full)
        cluster.ctl("put", "k", "3")  # may be refused: the one before is enough to find out
        until(lambda: "NOSPACE" in cluster.ctl("alarm", "list", check=True).stdout, 5, "alarm")
        assert "database space exceeded" in cluster.ctl("put", "k", "4").stderr
        commits = "etcd_disk_backend_commit_duration_seconds_count"
        before = leader.metric(commits)
        leader.disk()
        until(lambda: leader.metric(commits) > before, what="successful commit")
        cluster.ctl("alarm", "disarm", check=True)
        cluster.ctl("put", "k", "5", check=True)
