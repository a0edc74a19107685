"""Long values outlast a power cut or an error at each call that writes, shares, moves or frees their files."""

import contextlib
import errno
import os
import random
import shutil
import subprocess
import time

import grpc
import pytest
from kit import APUSUTL, open_channel, protos, until

from .failing_disks import name, takes_writes
from .injectors import FaultCluster

# The log is let go of early, so that it cannot make up for what the store loses.
FLAGS = ("--backend-batch-limit=4", "--snapshot-count=5", "--max-wals=1")
PACKED, SHARED = 2_000, 20_000  # bytes of a value that the store writes, of one that it leaves in the log
CALLS = [("create", ".packed"), ("write", ".packed"), ("sync", ".packed"), ("link", ".segment"), ("sync", ".segment"),
         ("dirsync", "/store"), ("write", "store.lmdb"), ("sync", "store.lmdb"), ("unlink", "values-")]


class Writer:
    """Knows what each key may hold: its last acknowledged value, or a later one."""

    def __init__(self, member):
        self.member, self.rpc, self.allowed = member, protos.load().rpc, {}
        self.random, self.count = random.Random(1), 0

    @contextlib.contextmanager
    def connected(self):
        # The recorder's channels give up on a handshake after 50 ms, and these calls are not repeated.
        with open_channel(self.member.endpoint, [("grpc.max_receive_message_length", -1)]) as channel:
            yield protos.load().grpc.KVStub(channel)

    def write(self):
        """A few values that stay for some rounds, among values that are replaced."""
        self.count += 1
        with self.connected() as kv:
            for number in range(16):
                key = b"cold%d" % (self.count % 3 * 2 + number) if number < 2 else b"hot%d" % (number % 2)
                value = self.random.randbytes(SHARED if number % 2 else PACKED)
                self.allowed.setdefault(key, {None}).add(value)
                self.revision = kv.Put(self.rpc.PutRequest(key=key, value=value), timeout=10).header.revision
                self.allowed[key] = {value}

    def compact(self):
        with self.connected() as kv:
            kv.Compact(self.rpc.CompactionRequest(revision=self.revision, physical=True), timeout=10)

    def until_hit(self):
        hits = self.member.disk_hits()
        with contextlib.suppress(grpc.RpcError):
            for _ in range(50):
                self.write()
                self.compact()
                time.sleep(0.15)
                if self.member.disk_hits() > hits:
                    break
        assert self.member.disk_hits() > hits

    def check_after_power_cut(self, mode=None):
        self.member.kill()
        self.member.disk()
        self.member.disk_image.cut(self.random, mode)
        self.member.start()
        self.member.wait_ready()
        with self.connected() as kv:
            found = {each.key: each.value for each in kv.Range(self.rpc.RangeRequest(key=b"c", range_end=b"i"), timeout=10).kvs}
        assert [key for key, values in self.allowed.items() if found.get(key) not in values] == []


@pytest.fixture
def cluster():
    with FaultCluster(1, powered=True, flags=FLAGS) as cluster:
        yield cluster


@pytest.mark.parametrize("call, path", CALLS)
def test_power_cut_at_each_call(call, path):
    cuts = [("killed", 0, "sectors"), ("kill", 1, "none"), ("killed", 3, "mixed")]
    # A restarted member links nothing before its next WAL segment, so each cut at a link needs a new member.
    for series in [[cut] for cut in cuts] if path == ".segment" else [cuts]:
        with FaultCluster(1, powered=True, flags=FLAGS) as cluster:
            member, = cluster.members
            writer = Writer(member)
            for action, passed, mode in series:
                member.stopped_on_purpose = True
                member.disk((call, path, action, passed, 1))
                writer.until_hit()
                writer.check_after_power_cut(mode)


@pytest.mark.parametrize("call, path, code", [
    *((call, path, errno.ENOSPC) for call, path in CALLS if "lmdb" not in path), ("link", ".segment", errno.EXDEV)], ids=name)
def test_writes_go_on_where_a_file_cannot_be_had(cluster, call, path, code):
    member, = cluster.members
    writer = Writer(member)
    writer.write()
    member.disk((call, path, "errno", code, -1))
    writer.until_hit()
    writer.write()
    writer.compact()
    member.disk()
    writer.write()
    writer.compact()
    assert until(lambda: len(list(member.data.glob("member/store/values-*"))) <= 3, 10)
    writer.check_after_power_cut("none")


@pytest.mark.parametrize("call", ["write", "sync"])
def test_values_that_cannot_move_stay(cluster, call):
    member, = cluster.members
    writer = Writer(member)
    writer.write()
    writer.compact()
    member.disk((call, "store.lmdb", "errno", errno.ENOSPC, -1))
    assert cluster.ctl("defrag").returncode != 0
    member.disk()
    assert takes_writes(cluster)
    cluster.ctl("defrag", check=True)
    writer.check_after_power_cut("none")


@pytest.mark.parametrize("call", ["write", "sync"])
def test_a_broken_disk_ends_the_member(cluster, call):
    member, = cluster.members
    writer = Writer(member)
    member.stopped_on_purpose = True
    member.disk((call, ".packed", "errno", errno.EIO, 1))
    writer.until_hit()
    assert until(lambda: not member.running, 10)
    assert ".packed" in member.log_text().splitlines()[-1]
    writer.check_after_power_cut()


@pytest.mark.parametrize("rule", [
    ("link", ".snap.db>", "killed", 0, 1), ("sync", "store.lmdb.tmp", "killed", 0, 1), ("rename", "store.lmdb.tmp>", "killed", 0, 1),
    ("unlink", ".snap.db", "killed", 0, 1), ("link", ".snap.db>", "errno", errno.EXDEV, -1), ("link", ".snap.db>", "errno", errno.ENOSPC, -1),
], ids=lambda rule: f"{rule[0]}-{rule[2]}-{rule[3]}")
def test_values_of_a_received_snapshot_outlast_its_name(rule):
    with FaultCluster(3, powered=True, flags=(*FLAGS, "--snapshot-catchup-entries=2")) as cluster:
        writer = Writer(cluster.leader_now())
        absent = next(each for each in cluster.members if each is not writer.member)
        absent.stopped_on_purpose = True
        absent.kill()
        for _ in range(6):
            writer.write()
        absent.disk(rule)
        absent.start()
        assert until(absent.disk_hits, 10)
        if rule[3] == errno.EXDEV:
            absent.wait_log("applied snapshot")
        writer.member = absent
        writer.check_after_power_cut("none")


@contextlib.contextmanager
def restored_member(values):
    """A single member that has not started yet on a restored snapshot with these values."""
    with FaultCluster(1, shimmed=True) as cluster:
        member, = cluster.members
        snapshot = cluster.folder / "snapshot"
        put_all(cluster, values)
        cluster.ctl("snapshot", "save", str(snapshot), check=True)
        member.stop()
        shutil.rmtree(member.data)
        restore(member, snapshot, member.data)
        yield member


def restore(member, snapshot, data):
    subprocess.run([APUSUTL, "snapshot", "restore", snapshot, "--data-dir", data, "--name", member.name,
                    "--initial-cluster", member.cluster.initial_cluster, "--initial-advertise-peer-urls", member.peer_url],
                   capture_output=True, check=True)


def put_all(cluster, values):
    for key, value in values.items():
        cluster.ctl("put", key, stdin=value, check=True)


def get_all(cluster):
    words = cluster.ctl("get", "--prefix", "", check=True).stdout.split()
    return dict(zip(words[::2], words[1::2]))


def interrupt_the_import(member):
    member.disk(("unlink", "snap/db", "errno", errno.EIO, 1))
    assert member.start().process.wait(60) == 1 and member.store_tree.exists()
    member.disk()


@pytest.mark.parametrize("event", ["nothing", "second-name", "interruption"])
def test_values_stay_in_a_restored_database_only_if_nobody_can_change_it(event):
    values = {"key": "v" * 500_000}
    with restored_member(values) as member:
        database = member.data / "member/snap/db"
        with database.open("rb") as file:
            if event == "second-name":
                (member.cluster.folder / "link").hardlink_to(database)
            if event == "interruption":
                interrupt_the_import(member)
            member.start().wait_ready()
            inodes = [each.stat().st_ino for each in member.data.glob("member/store/values-*")]
            assert (os.fstat(file.fileno()).st_ino in inodes) == (event == "nothing")
        assert not database.exists() and not list(member.data.rglob("*.obsolete"))
        assert get_all(member.cluster) == values


def test_etcd_may_overwrite_and_replace_a_database_whose_import_was_interrupted():
    values = {f"key{number}": str(number) * 5000 for number in range(4)}
    with restored_member(values) as member:
        cluster = member.cluster
        interrupt_the_import(member)
        member.kind = "etcd35"
        member.start().wait_ready()
        for letter in "ab":
            values |= {"key0": letter * 5000, "key2": letter * 5000}
            put_all(cluster, values)
            cluster.ctl("compact", "--physical", str(member.status().header.revision), check=True)
        cluster.ctl("defrag", check=True)
        member.stop()
        member.kind = "apus"
        member.start().wait_ready()
        assert get_all(cluster) == values


@pytest.mark.parametrize("change", ["put only-in-newer value", "role add only-in-newer"])
def test_the_interrupted_import_of_a_newer_backup_is_kept_when_an_older_one_replaces_it(change, tmp_path):
    with FaultCluster(1, shimmed=True) as cluster:
        member, = cluster.members
        for backup, command in {"older": "put key value", "newer": change}.items():
            cluster.ctl(*command.split(), check=True)
            cluster.ctl("snapshot", "save", str(tmp_path / backup), check=True)
        member.stop()
        shutil.rmtree(member.data)
        restore(member, tmp_path / "newer", member.data)
        interrupt_the_import(member)
        restore(member, tmp_path / "older", tmp_path / "second")
        (tmp_path / "second/member/snap/db").replace(member.data / "member/snap/db")
        member.start().wait_ready()
        assert get_all(cluster) == {"key": "value"}
        assert b"only-in-newer" in (member.data / "member/store.obsolete/store.lmdb").read_bytes()
