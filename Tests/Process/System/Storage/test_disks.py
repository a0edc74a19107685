"""What ordinary disks, folders and copies of them do to a member."""

import ctypes
import pathlib
import shutil
import subprocess
import sys
import time

import pytest
from kit import Cluster, fill_disk, until
from kit.load import bench

MEBIBYTE = "v" * (1 << 20)

READER = """
import ctypes, sys, time
lmdb, env, txn = ctypes.CDLL("liblmdb.so.0"), ctypes.c_void_p(), ctypes.c_void_p()
lmdb.mdb_env_create(ctypes.byref(env))
lmdb.mdb_env_set_maxdbs(env, 16)
READ_ONLY, NO_FOLDER = 0x20000, 0x4000
code = lmdb.mdb_env_open(env, sys.argv[1].encode(), READ_ONLY | NO_FOLDER, 0o600)
print(code or lmdb.mdb_txn_begin(env, None, READ_ONLY, ctypes.byref(txn)), flush=True)
time.sleep(60)
"""


def log_bytes(member):
    """What is written in the log, without the room that it keeps."""
    return sum(len(file.read_bytes().rstrip(b"\0")) for file in (member.data / "member" / "wal").glob("*.wal"))


def disarmed_put(cluster, key):
    def works():
        cluster.ctl("alarm", "disarm")
        return cluster.ctl("put", key, "1").returncode == 0

    until(works, what="write", details=lambda: cluster.members[0].log_text()[-2000:])


def test_a_full_disk_stops_writes_and_nothing_else(disk, tmp_path):
    with Cluster(["apus"]) as cluster:
        member, = cluster.members
        member.stop()
        member.data = pathlib.Path(disk) / "data"
        member.start().wait_ready()
        for number in range(5):
            cluster.ctl("put", f"k{number}", stdin=MEBIBYTE, check=True)
        fill_disk(disk)
        # The log has reserved room for a hundred more; how long they take is the machine's matter.
        puts = 0
        while "NOSPACE" not in cluster.ctl("alarm", "list").stdout:
            assert (puts := puts + 1) < 300, member.log_text()[-2000:]
            cluster.ctl("put", "last", stdin=MEBIBYTE, timeout=10)
        # Refused writes take no room, which the log has not got.
        before = log_bytes(member)
        for _ in range(20):
            assert "space exceeded" in cluster.ctl("put", "refused", stdin=MEBIBYTE).stderr
            assert "space exceeded" in cluster.ctl("lease", "grant", "60").stderr
        assert log_bytes(member) - before < 1 << 16
        backup = tmp_path / "backup.db"
        cluster.ctl("snapshot", "save", str(backup), check=True)
        assert backup.stat().st_size > 5 << 20
        member.kill()
        member.start().wait_ready()
        assert cluster.ctl("get", "k4", "--print-value-only", check=True).stdout.strip() == MEBIBYTE
        (disk / "ballast").unlink()
        disarmed_put(cluster, "after")


def test_a_killed_reader_of_the_store_keeps_nothing():
    """Its place in LMDB's table would keep every page since then."""
    try:
        ctypes.CDLL("liblmdb.so.0")
    except OSError:
        pytest.skip("no liblmdb")
    with Cluster(["apus"]) as cluster:
        member, = cluster.members

        def rewrite(rounds):
            """The same keys again and again, with values short enough to lie in the tree."""
            for _ in range(rounds):
                bench(member.endpoint, "put", "--key-space=100", "--total=8000", "--streams=64", "--value-size=400")
                revision = member.status()["header"]["revision"]
                cluster.ctl("compact", "--physical", str(revision), check=True)
            return member.status()["dbSize"]

        before = rewrite(4)
        reader = subprocess.Popen([sys.executable, "-c", READER, member.store_tree], stdout=subprocess.PIPE, text=True)
        assert reader.stdout.readline() == "0\n"
        reader.kill()
        reader.wait()
        reader.stdout.close()
        assert rewrite(8) < 1.5 * before


@pytest.mark.parametrize("place", ["missing/above/it", "slash/", "link", "disk"])
@pytest.mark.parametrize("flag", ["--data-dir", "--wal-dir"])
def test_any_folder_will_do(flag, place, tmp_path):
    path = tmp_path / place
    if place == "link":
        (tmp_path / "target").mkdir()
        path.symlink_to(tmp_path / "target")
    if place == "disk":
        (path / "lost+found").mkdir(parents=True)
    text = f"{path}/" if place.endswith("/") else str(path)
    with Cluster(["apus"], flags=[f"{flag}={text}"]) as cluster:
        member, = cluster.members
        cluster.ctl("put", "a", "1", check=True)
        member.kill()
        member.start().wait_ready()
        assert cluster.ctl("get", "a", "--print-value-only", check=True).stdout == "1\n"
    assert path.is_symlink() == (place == "link")
    assert list(path.rglob("*.wal"))
    if place == "disk":
        assert (path / "lost+found").exists()


@pytest.mark.parametrize("order", [("snap", "store", "wal"), ("wal", "store", "snap")], ids="-".join)
def test_a_copy_of_a_running_member_makes_a_cluster(order, tmp_path):
    """As backup agents make it: file by file, while writes go on."""
    with Cluster(["apus"], flags=["--backend-batch-interval=500ms"]) as cluster:
        member, = cluster.members
        count = 0

        def write(more):
            nonlocal count
            for _ in range(more):
                count += 1
                cluster.ctl("put", f"k{count:03}", "1", check=True)

        write(10)
        # The pauses are longer than the commit interval, so that the copied folders are of different ages.
        time.sleep(0.8)
        copy = tmp_path / "copy"
        for folder in order:
            (copy / "member" / folder).mkdir(parents=True)
            for file in sorted((member.data / "member" / folder).iterdir()):
                shutil.copyfile(file, copy / "member" / folder / file.name)
                write(3)
            time.sleep(0.8)
        member.kill()
        member.data = copy
        member.flags = ["--force-new-cluster"]
        member.start().wait_ready()
        keys = cluster.ctl("get", "k", "--prefix", "--keys-only", check=True).stdout.split()
        assert len(keys) >= 10
        assert keys == [f"k{number:03}" for number in range(1, len(keys) + 1)]
        cluster.ctl("put", "after", "1", check=True)


def test_occasional_puts_share_their_commits():
    """Each commit of the store rewrites about nine pages, however little has changed."""
    commits = "etcd_disk_backend_commit_duration_seconds_count"
    began = time.monotonic()
    with Cluster(["apus"]) as cluster:
        member, = cluster.members
        bench(member.endpoint, "put", "--rate=2", "--total=10")
        until(lambda: member.metric(commits) > 0)
        assert member.metric(commits) <= (time.monotonic() - began) / 2 + 2
