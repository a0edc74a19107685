"""A member does not found a cluster whose history its backup target holds."""

import shutil

import pytest
from kit import Cluster
from kit.backups import Mount, backup, control, histories, wait_archived

from ..Cluster.automatic import AUTO, QUICK, has, lose_disk, put, settles, unstarted, waits


def write_and_archive(cluster):
    put(cluster, cluster.members[0], "first")
    control(cluster, "check")


def is_refused(member):
    assert member.start().process.wait(60) == 1
    assert all(way_out in member.log_since_start() for way_out in ("restore the backup", "new --initial-cluster-token"))
    assert not (member.data / "member" / "wal").exists()


def test_automatic_members_wait_for_a_restore(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(flags=[*AUTO, f"--backup-to={url}"]) as cluster:
        m1, m2, _ = cluster.members
        write_and_archive(cluster)
        lose_disk(*cluster.members)
        for member in cluster.members:
            member.start()
        for member in cluster.members:
            waits(member, "backup_history")
        lose_disk(m2)
        done = backup("restore", url, "--data-dir", m2.data, "--name=m2", f"--initial-cluster=m2={m2.peer_url}",
                      f"--initial-advertise-peer-urls={m2.peer_url}")
        assert done.returncode == 0, done.stderr
        m2.start()
        settles(cluster, cluster.members)
        assert has(cluster, m1, "first")


def test_a_late_founder_starts_but_emptied_ones_need_a_restore_with_any_ids(tmp_path):
    mount = Mount(tmp_path)
    with unstarted(flags=[*QUICK, f"--backup-to={mount.url}"]) as cluster:
        m1, m2, m3 = cluster.members
        m1.start()
        m2.start().wait_ready()
        put(cluster, m1, "first")
        wait_archived(m1, mount.url)
        assert has(cluster, m3.start(), "first")

        lose_disk(*cluster.members)
        is_refused(m3)
        # Another list of members gives another cluster ID.
        m1.initial_cluster = f"m1={m1.peer_url},m2={m2.peer_url}"
        is_refused(m1)
        # The ID alone is enough, as in a backup of release 0.7.0.
        for origin in tmp_path.glob("volume/backup/*/origin-*"):
            origin.unlink()
        is_refused(m2)

        lose_disk(*cluster.members)
        m1.initial_cluster = None
        mount.set_away(True)
        for member in cluster.members:
            done = backup("restore", mount.direct, "--data-dir", member.data, "--name", member.name, "--initial-cluster-token=test",
                          "--initial-cluster", cluster.initial_cluster, "--initial-advertise-peer-urls", member.peer_url)
            assert done.returncode == 0, done.stderr
        assert has(cluster.start(), m3, "first")


@pytest.mark.parametrize("mode", ["manual", "auto"])
def test_a_founder_waits_for_its_target_and_a_new_token_begins_anew(tmp_path, mode):
    mount = Mount(tmp_path)
    flags = [*QUICK, f"--membership={mode}", f"--backup-to={mount.url}"]
    with Cluster(("apus",), flags=flags) as cluster:
        [member] = cluster.members
        write_and_archive(cluster)
        # Another cluster shares the target and the token.
        with Cluster(("apus",), flags=flags) as neighbour:
            control(neighbour, "check")
        lose_disk(member)
        mount.set_away(True)
        member.start().wait_log("cannot list the backup target")
        mount.set_away(False)
        member.wait_log("holds this cluster's history")
        member.kill()
        cluster.token = "new"
        assert not has(cluster.start(), member, "first")
        control(cluster, "check")
        assert len(histories(mount.url)) == 3


def test_a_running_cluster_records_itself_in_an_earlier_backup(tmp_path):
    with Cluster(("apus",), flags=[*AUTO, f"--backup-to=file://{tmp_path}/backup"]) as cluster:
        [member] = cluster.members
        write_and_archive(cluster)
        member.stop()
        [origin] = tmp_path.glob("backup/*/origin-*")
        origin.unlink()
        write_and_archive(cluster.start())
        lose_disk(member)
        waits(member.start(), "backup_history")
        # Without its histories, the file has no effect.
        member.kill()
        for folder in origin.parent.glob("*/"):
            shutil.rmtree(folder)
        assert not has(cluster.start(), member, "first")
