"""`apusctl snapshot restore`, typed as the manuals of etcd 3.5 and Kubernetes have it."""

import subprocess

import pytest
from kit import APUSCTL, APUSUTL, Cluster


def run(*words):
    return subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture(scope="module")
def backup(tmp_path_factory):
    path = tmp_path_factory.mktemp("backup") / "snapshot.db"
    with Cluster(("apus",)) as cluster:
        cluster.ctl("put", "k", "saved", check=True)
        cluster.ctl("snapshot", "save", str(path), check=True)
    return path


# Scripts pass their usual connection flags to etcdctl, although a restore connects to nothing.
@pytest.mark.parametrize("tool", [[APUSCTL, "--endpoints", "127.0.0.1:1"], [APUSUTL]], ids=["apusctl", "apusutl"])
def test_a_member_serves_the_restored_backup(backup, tool):
    cluster = Cluster(("apus",))
    member = cluster.members[0]
    done = run(*tool, "--data-dir", member.data, "snapshot", "restore", backup, "--name", member.name,
               "--initial-cluster", cluster.initial_cluster, "--initial-advertise-peer-urls", member.peer_url)
    assert (done.returncode, done.stdout) == (0, ""), done.stderr
    with cluster:
        assert cluster.ctl("get", "k", check=True).stdout == "k\nsaved\n"


def test_a_restore_that_fails_says_so(backup, tmp_path):
    (tmp_path / "earlier").touch()
    done = run(APUSCTL, "snapshot", "restore", backup, "--data-dir", tmp_path)
    assert done.returncode == 1 and "not empty" in done.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["earlier"]
    done = run(APUSCTL, "snapshot", "restore")
    assert done.returncode != 0 and "requires exactly one argument" in done.stderr
