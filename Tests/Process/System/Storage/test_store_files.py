"""The store's files on other file systems and on a full disk, and what a defragmentation erases."""

import contextlib
import os
import shutil
import subprocess

import pytest
from kit import APUSUTL, Cluster, fill_disk, open_channel, until
from kit.disks import mounted

MIB = 1 << 20


@contextlib.contextmanager
def running(api, data, *flags):
    """A cluster of one member on the directory `data`, and a client of it."""
    cluster = Cluster(["apus"], flags=flags)
    member, = cluster.members
    member.data = data
    with cluster, open_channel(member.endpoint) as channel:
        yield member, Client(api, channel)


class Client:
    def __init__(self, api, channel):
        self.rpc, self.kv = api.rpc, api.grpc.KVStub(channel)

    def put(self, key, value):
        self.kv.Put(self.rpc.PutRequest(key=key, value=value), timeout=30, wait_for_ready=True)

    def get(self, key):
        return self.kv.Range(self.rpc.RangeRequest(key=key), timeout=30, wait_for_ready=True).kvs[0].value

    def delete(self, key, end=b""):
        return self.kv.DeleteRange(self.rpc.DeleteRangeRequest(key=key, range_end=end), timeout=30).header.revision

    def compact(self, revision):
        self.kv.Compact(self.rpc.CompactionRequest(revision=revision, physical=True), timeout=30)


def value_files(member, kind="*"):
    return list(member.data.glob(f"member/store/values-*.{kind}"))


def check_that_nothing_is_linked(member, client):
    values = {b"%d" % number: os.urandom(20_000) for number in range(3)}
    for key, value in values.items():
        client.put(key, value)
        client.compact(client.delete(b"none"))  # returns once the store has committed the value
    assert value_files(member, "packed") and not value_files(member, "segment")
    assert {key: client.get(key) for key in values} == values


def test_files_are_not_shared_on_fuse(api, tmp_path):
    (tmp_path / "real").mkdir()
    with mounted(tmp_path / "fuse", "bindfs", tmp_path / "real") as fuse, running(api, fuse / "data") as started:
        check_that_nothing_is_linked(*started)


def test_sharing_can_be_turned_off(api, tmp_path):
    with running(api, tmp_path / "data", "--share-wal-files=false") as started:
        check_that_nothing_is_linked(*started)


def test_a_copy_from_btrfs_has_its_own_lock_table(api, tmp_path):
    image = tmp_path / "image"
    subprocess.run(["truncate", "-s", "600M", image], check=True)
    subprocess.run(["mkfs.btrfs", "-q", image], check=True, capture_output=True)
    with mounted(tmp_path / "disk", "mount", "-o", "loop", image) as disk, running(api, disk / "data") as (member, client):
        client.put(b"key", b"value")
        table = (member.data / "member/store/store.lmdb-lock").resolve()
        assert table.is_relative_to("/dev/shm")
        for copy in (disk / "copy", tmp_path / "copy"):
            shutil.copytree(member.data, copy, symlinks=True)
            with running(api, copy, "--force-new-cluster") as (trial, _):
                assert (copy / "member/store/store.lmdb-lock").resolve() != table
                trial.stop()
        assert table.exists()
        member.stop()


@pytest.mark.parametrize("mode", ["online", "offline"])
def test_a_defragmentation_erases_compacted_values(api, tmp_path, mode):
    secret = os.urandom(32)
    with running(api, tmp_path / "data") as (member, client):
        kept = os.urandom(100_000)
        client.put(b"kept", kept)
        client.put(b"secret", secret)
        client.compact(client.delete(b"secret"))
        # A snapshot that arrived too late to be installed.
        (member.data / f"member/snap/{1:016x}.snap.db").write_bytes(secret)

        def holders():
            files = [*member.data.glob("member/store/*"), *member.data.glob("member/snap/*")]
            return [file.name for file in files if secret in file.read_bytes()]

        assert any(name.endswith(".segment") for name in holders())
        if mode == "online":
            member.cluster.ctl("defrag", check=True)
        else:
            member.stop()
            subprocess.run([APUSUTL, "defrag", "--data-dir", member.data], check=True, capture_output=True)
        assert holders() == []
        if mode == "offline":
            member.start().wait_ready()
        assert client.get(b"kept") == kept


def test_deleting_keys_frees_a_full_disk(api, tmp_path):
    """Every value file keeps a live value, so nothing can be deleted before something is copied."""
    with (mounted(tmp_path / "disk", "mount", "-t", "tmpfs", "-o", "size=450m", "tmpfs") as disk,
          running(api, disk / "data") as (member, client)):
        value = os.urandom(MIB)
        for number in range(200):
            client.put(b"%d/%d" % (number % 10, number), value)
        client.compact(client.delete(b"none"))
        fill_disk(disk)
        client.compact(client.delete(b"1", b"9~"))
        until(lambda: shutil.disk_usage(disk).free > 100 * MIB, 30, "free space")
        assert all(client.get(b"0/%d" % number) == value for number in range(0, 200, 10))
        assert all(file.stat().st_size for file in value_files(member))
