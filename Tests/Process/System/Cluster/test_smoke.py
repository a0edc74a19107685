"""The life of a cluster in a few seconds. `scripts/test quick` runs it with a debug build of `apus` alone."""

from kit import Cluster, until


def test_writes_survive_the_death_of_the_leader():
    with Cluster() as cluster:
        cluster.ctl("put", "k/before", "1", check=True)
        leader = cluster.leader()
        leader.kill()
        until(lambda: cluster.ctl("put", "k/after", "2").returncode == 0, 30, "write under a new leader")
        leader.start().wait_ready()
        for endpoint in cluster.endpoints:
            stored = cluster.ctl("get", "--prefix", "k/", endpoints=[endpoint], check=True).stdout
            assert stored.split() == ["k/after", "2", "k/before", "1"]
