"""Each error of each file call has one right reaction: go on, refuse one call, or end with a reason."""

import errno

import pytest
from kit import until

from .failing_disks import name, takes_writes
from .injectors import FaultCluster

NO_ROOM = [errno.ENOSPC, errno.EDQUOT, errno.EFBIG]
VALUE = "v" * 100_000


def keys(cluster):
    return set(cluster.ctl("get", "", "--prefix", "--keys-only", check=True).stdout.split())


@pytest.mark.parametrize("call", ["write", "sync"])
@pytest.mark.parametrize("code", NO_ROOM, ids=name)
def test_a_store_without_room_waits_for_it(call, code):
    with FaultCluster(1, shimmed=True) as cluster:
        member, = cluster.members
        cluster.ctl("put", "before", VALUE, check=True)
        member.disk((call, "store.lmdb", "errno", code, -1))
        # If the commit of the first put fails already, its alarm may refuse this one.
        during = cluster.ctl("put", "during", VALUE)
        assert during.returncode == 0 or "space exceeded" in during.stderr, during.stderr
        assert until(lambda: "NOSPACE" in cluster.ctl("alarm", "list").stdout, 10)
        assert "space exceeded" in cluster.ctl("put", "refused", VALUE).stderr
        assert member.running, member.log_text()[-1000:]
        member.disk()
        assert takes_writes(cluster)
        member.kill()
        member.start()
        member.wait_ready()
        assert keys(cluster) == {"before", "after"} | ({"during"} if during.returncode == 0 else set())


@pytest.mark.parametrize("code", NO_ROOM, ids=name)
def test_a_log_without_room_waits_for_it(code):
    with FaultCluster(1, shimmed=True) as cluster:
        member, = cluster.members
        member.disk(("write", ".wal", "errno", code, -1))
        assert cluster.ctl("--command-timeout=1s", "put", "during", "1").returncode != 0
        assert member.running, member.log_text()[-1000:]
        assert "WAL disk is full" in member.log_text()
        member.disk()
        assert takes_writes(cluster)
        # It also starts on such a disk, and comes to itself when there is room.
        member.disk(("write", ".wal", "errno", code, -1))
        member.kill()
        member.start()
        until(lambda: not member.running or "WAL disk is full" in member.log_since_start(), 30, "failed write")
        member.disk()
        if not member.running:  # what was not on the disk could not be put there
            assert "free disk space there" in member.log_since_start()
            member.start()
        assert takes_writes(cluster)
        assert "after" in keys(cluster)


@pytest.mark.parametrize("call, path, code", [
    ("write", "store.lmdb", errno.EIO), ("sync", "store.lmdb", errno.EIO), ("write", "store.lmdb", errno.EROFS),
    ("write", ".wal", errno.EIO), ("sync", ".wal", errno.EIO), ("sync", ".wal", errno.ENOSPC),
    ("sync", ".wal", errno.EDQUOT), ("meta", "store.lmdb", errno.EIO), ("meta", "store.lmdb", errno.ENOSPC)], ids=name)
def test_a_broken_disk_ends_the_member_with_a_reason(call, path, code):
    with FaultCluster(1, shimmed=True) as cluster:
        member, = cluster.members
        cluster.ctl("put", "before", "1", check=True)
        member.stopped_on_purpose = True
        member.disk((call, path, "errno", code, 1))
        is_acknowledged = cluster.ctl("--command-timeout=1s", "put", "during", "1").returncode == 0
        assert until(lambda: not member.running, 10)
        assert member.process.returncode == 1
        assert path in member.log_text().splitlines()[-1]
        assert "damaged" not in member.log_text()
        member.disk()
        member.start()
        member.wait_ready()
        assert "before" in keys(cluster)
        assert "during" in keys(cluster) or not is_acknowledged


@pytest.mark.parametrize("call, code", [
    ("sync", errno.ENOSPC), ("sync", errno.EIO), ("write", errno.ENOSPC),
    ("write", errno.EIO), ("create", errno.ENOSPC)], ids=name)
def test_a_copy_that_fails_does_not_replace_the_store(call, code):
    """An error that was told once is not told again: whoever hears of it must not go on."""
    with FaultCluster(1, shimmed=True) as cluster:
        member, = cluster.members
        for number in range(5):
            cluster.ctl("put", f"key{number}", VALUE, check=True)
        file = member.store_tree
        until(lambda: b"key4" in file.read_bytes(), what="commit of the keys")
        before = file.stat().st_ino
        member.disk((call, "store.lmdb.tmp", "errno", code, 1))
        done = cluster.ctl("defrag")
        assert member.disk_hits() == 1
        assert done.returncode != 0, done.stdout
        assert file.stat().st_ino == before
        assert member.running, member.log_text()[-1000:]
        cluster.ctl("put", "after", "1", check=True)
        cluster.ctl("defrag", check=True)
        assert file.stat().st_ino != before
        assert keys(cluster) == {"after", *(f"key{number}" for number in range(5))}


def test_a_restart_needs_no_new_blocks_for_the_table_of_readers():
    """A full XFS refuses to preallocate blocks that a file has already."""
    with FaultCluster(1, shimmed=True) as cluster:
        member, = cluster.members
        member.stop()
        member.disk(("allocate", "/", "errno", errno.ENOSPC, -1))
        member.start().wait_ready()
        assert member.disk_hits()
