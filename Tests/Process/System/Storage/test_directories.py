"""What operators do to data directories: backups by copy, rollbacks, restores and mixtures."""

import json
import os
import shutil
import subprocess
import urllib.request

import pytest
from kit import APUSUTL, ETCDUTL, Cluster, until
from kit.snapshots import ours, run


def keys(cluster, member=None):
    endpoints = member and [member.endpoint]
    return cluster.ctl("get", "", "--prefix", "--keys-only", endpoints=endpoints, check=True).stdout.split()


def put(cluster, *names, value="v"):
    for name in names:
        cluster.ctl("put", name, value, check=True)


def start_as(member, kind):
    member.kind = kind
    member.start().wait_ready()


def last_words(member):
    assert member.process.wait(30) == 1
    return json.loads(member.log_since_start().splitlines()[-1])["error"]


def restore(file, member, *flags, tool=APUSUTL, data=None):
    code, _, error = run(
        tool, "snapshot", "restore", file, "--data-dir", data or member.data, "--name", member.name,
        "--initial-cluster", member.cluster.initial_cluster, "--initial-advertise-peer-urls", member.peer_url,
        "--initial-cluster-token", member.cluster.token, *flags)
    assert code == 0, error


def cluster_version(member):
    with urllib.request.urlopen(f"{member.peer_url}/version", timeout=10) as page:
        return json.load(page)["etcdcluster"]


def copy_over(source, target):
    """As kubeadm does: files are overwritten in place, and none is removed."""
    subprocess.run(["cp", "-r", f"{source}/.", target], check=True)


@pytest.fixture(scope="module")
def backups(tmp_path_factory):
    """Two snapshots of one cluster: with the key a, and with a and b."""
    folder = tmp_path_factory.mktemp("backups")
    with Cluster(("apus",)) as cluster:
        for name in "ab":
            put(cluster, name)
            cluster.ctl("snapshot", "save", str(folder / name), check=True)
    return folder


def test_a_rollback_to_etcd_and_a_second_takeover(tmp_path):
    with Cluster(("etcd35",)) as cluster:
        member, = cluster.members
        files = member.data / "member"
        put(cluster, "first")
        member.stop()
        ours("defrag", "--data-dir", member.data)
        shutil.copytree(files, tmp_path / "saved")
        start_as(member, "apus")
        assert not (files / "snap" / "db").exists(), "a backup job would copy stale data"
        put(cluster, "rolled-back", value="v" * 30_000)  # large enough to be shared with the store
        member.stop()
        copy_over(tmp_path / "saved", files)
        start_as(member, "etcd35")
        put(cluster, "later-1", "later-2", "later-3")
        member.stop()
        start_as(member, "apus")
        assert keys(cluster) == ["first", "later-1", "later-2", "later-3"]
        assert (files / "store.obsolete" / "store.lmdb").exists()


def test_restored_files_copied_over_a_member(backups, tmp_path):
    with Cluster(("apus",)) as cluster:
        member, = cluster.members
        files = member.data / "member"
        put(cluster, "old")
        member.stop()
        restore(backups / "a", member, tool=ETCDUTL, data=tmp_path / "new")
        copy_over(tmp_path / "new" / "member" / "snap", files / "snap")
        member.flags = ["--force-new-cluster"]
        assert "two stores" in last_words(member.start())
        copy_over(tmp_path / "new" / "member" / "wal", files / "wal")
        member.flags = []
        member.start().wait_ready()
        assert keys(cluster) == ["a"]


@pytest.mark.parametrize("was_restored", [False, True])
@pytest.mark.parametrize(("kind", "tool"), [("apus", APUSUTL), ("etcd35", ETCDUTL)], ids=["apus", "etcd"])
def test_the_old_wal_is_not_replayed_over_a_restore(backups, tmp_path, kind, tool, was_restored):
    wal = tmp_path / "wal"
    cluster = Cluster((kind,), flags=[f"--wal-dir={wal}"])
    member, = cluster.members
    if was_restored:
        restore(backups / "a", member, f"--wal-dir={wal}", tool=tool)
    with cluster:
        cluster.ctl("del", "a", check=True)
        member.stop()
        member.kind = "apus"
        member.data.rename(tmp_path / "old-data")
        restore(backups / "b", member, tool=tool)
        own = member.data / "member" / "wal"
        assert "holds a WAL of its own" in last_words(member.start())
        own.rename(tmp_path / "new-wal")
        # In the other case the files are those of an etcd that was killed before its first commit.
        if kind == "apus" or not was_restored:
            assert "from before that restore" in last_words(member.start())
        shutil.copytree(tmp_path / "new-wal", own)
        next(own.glob("*.wal")).write_bytes(b"unreadable" * 100)
        assert "holds a WAL of its own" in last_words(member.start())
        wal.rename(tmp_path / "old-wal")
        (tmp_path / "new-wal").rename(wal)
        member.start().wait_ready()
        assert keys(cluster) == ["a", "b"]


def test_a_store_from_another_history_is_refused(tmp_path):
    """Both histories have the same IDs, and the same term at every index."""
    with Cluster(("apus",)) as cluster:
        member, = cluster.members
        put(cluster, "one")
        member.stop()
        member.data.rename(tmp_path / "other")
        member.start().wait_ready()
        put(cluster, "two", "three")
        member.stop()
        shutil.rmtree(member.data / "member" / "store")
        shutil.copytree(tmp_path / "other" / "member" / "store", member.data / "member" / "store")
        for member.flags in ([], ["--force-new-cluster"]):
            assert "do not belong together" in last_words(member.start())
        code, _, error = run(APUSUTL, "check", member.data)
        assert code == 1 and "do not belong together" in error


@pytest.mark.parametrize("kind", ["etcd34", "etcd35"])
def test_etcd_serves_what_apusutl_restored(backups, kind):
    cluster = Cluster((kind,))
    member, = cluster.members
    restore(backups / "b", member, "--wal-dir", f"{member.data}/member/wal/")
    with cluster:
        put(cluster, "c")
        member.stop()
        start_as(member, "apus")
        assert keys(cluster) == ["a", "b", "c"]


@pytest.mark.parametrize("others, their_backup", [("apus", None), ("apus", "b"), ("etcd35", None)])
def test_a_founder_with_other_data_does_not_serve(backups, others, their_backup):
    cluster = Cluster(("apus", others, others))
    odd, *rest = cluster.members
    try:
        restore(backups / "a", odd)
        for member in rest:
            if their_backup:
                restore(backups / their_backup, member)
            member.start()
        for member in rest:
            member.wait_ready()
        assert "began with different data" in last_words(odd.start())
        assert "ready to serve" not in odd.log_text()
        # It joins as a member that has never run, and receives the others' data.
        shutil.rmtree(odd.data)
        odd.state = "existing"
        until(lambda: cluster_version(rest[0]) != "not_decided" != cluster_version(rest[1]))
        odd.start().wait_ready()
        assert keys(cluster, odd) == keys(cluster, rest[0])
    finally:
        cluster.__exit__()


@pytest.mark.parametrize("is_late_one_restored", [False, True])
def test_a_founder_that_was_killed_before_its_first_commit_still_refuses_other_data(backups, is_late_one_restored):
    cluster = Cluster(flags=["--backend-batch-interval=1m"])
    late, survivor, other = cluster.members
    try:
        for member in [late] if is_late_one_restored else [survivor, other]:
            restore(backups / "a", member)
        for member in (survivor, other):
            member.start()
        for member in (survivor, other):
            member.wait_ready()
        for member in (survivor, other):
            member.kill()
        survivor.start()
        other.start()
        survivor.wait_ready()
        # The hashes cannot be compared after a compaction.
        survivor_only = {"endpoints": [survivor.endpoint], "check": True}
        for _ in range(5):
            cluster.ctl("put", "k", "v", **survivor_only)
        cluster.ctl("compact", "5", **survivor_only)
        assert "began with different data" in last_words(late.start())
    finally:
        cluster.__exit__()


def test_one_restored_member_does_not_rejoin_its_old_cluster(tmp_path):
    with Cluster() as cluster:
        put(cluster, "a")
        cluster.ctl("snapshot", "save", str(tmp_path / "backup"), endpoints=cluster.endpoints[:1], check=True)
        for member in cluster.members:
            member.kill()
        restored, *rest = cluster.members
        shutil.rmtree(restored.data)
        restore(tmp_path / "backup", restored)
        for member in cluster.members:
            member.start()
        # Either reason holds; which comes first depends on how far the others have replayed their WAL.
        reason = last_words(restored)
        assert "freshly restored" in reason or "began with different data" in reason
        for member in rest:
            member.wait_ready()


def test_a_forced_start_takes_lost_values_from_the_wal():
    with Cluster(("apus",)) as cluster:
        member, = cluster.members
        put(cluster, "packed", value="p" * 2_000)
        cluster.ctl("txn", stdin=f"\nput shared {'s' * 30_000}\n\n\n", check=True)
        put(cluster, "short")
        before = cluster.ctl("get", "", "--prefix", check=True).stdout
        member.stop()
        for file in member.data.glob("member/store/values-*"):
            file.unlink()
        for member.flags in (["--force-new-cluster"], []):
            member.start().wait_ready()
            assert cluster.ctl("get", "", "--prefix", check=True).stdout == before
            member.stop()


def test_an_offline_snapshot_includes_the_wal(tmp_path):
    with Cluster(("apus",)) as cluster:
        member, = cluster.members
        store = member.data / "member" / "store"
        put(cluster, "stored", "deleted")
        member.stop()
        shutil.copytree(store, tmp_path / "store")
        member.start().wait_ready()
        cluster.ctl("del", "deleted", check=True)
        put(cluster, "last")
        member.kill()
        shutil.rmtree(store)
        shutil.copytree(tmp_path / "store", store)
        ours("snapshot", "save", tmp_path / "first", "--data-dir", member.data)
        # A restored directory can be saved before any member has run on it.
        restore(tmp_path / "first", member, data=tmp_path / "restored")
        ours("snapshot", "save", tmp_path / "second", "--data-dir", tmp_path / "restored")
        shutil.rmtree(member.data)
        restore(tmp_path / "second", member)
        member.start().wait_ready()
        assert keys(cluster) == ["last", "stored"]


def test_tools_read_a_read_only_volume(tmp_path):
    with Cluster(("apus",)) as cluster:
        member, = cluster.members
        put(cluster, "k", value="v" * 2_000)
        member.stop()
        data = tmp_path / "mount"
        data.mkdir()
        if os.geteuid() != 0 or subprocess.run(["mount", "-o", "bind,ro", member.data, data], check=False).returncode:
            pytest.skip("needs the right to mount")
        try:
            for words in (["check"], ["hashkv"], ["dump", "store"], ["snapshot", "save", tmp_path / "backup", "--data-dir"],
                          ["export", "--output-dir", tmp_path / "exported", "--data-dir"]):
                ours(*words, data)
        finally:
            subprocess.run(["umount", data], check=True)
