"""Defragmentation while the member serves: what it gives back, whom it keeps waiting, and kills."""

import os
import time

import pytest
from kit import Background, Cluster, open_channel, until

KEYS = 400
VALUE = 64 << 10


def put(stub, api, keys):
    calls = [stub.Put.future(api.rpc.PutRequest(key=b"key/%04d" % key, value=os.urandom(VALUE))) for key in keys]
    for call in calls:
        call.result()


def fill(stub, api, rounds=4):
    """Each round writes all keys anew: what the earlier ones wrote is history."""
    for _ in range(rounds):
        put(stub, api, range(KEYS))


class Load(Background):
    """Puts and gets at a steady rate; notes how long each takes."""

    def __init__(self, stub, api):
        super().__init__(pause=0.01)
        self.stub, self.api, self.times = stub, api, []

    def step(self, *_):
        before = time.monotonic()
        self.stub.Put(self.api.rpc.PutRequest(key=b"load", value=b"%d" % len(self.times)), timeout=60)
        self.stub.Range(self.api.rpc.RangeRequest(key=b"load"), timeout=60)
        self.times.append(time.monotonic() - before)


def wait_until_store_is_below(member, size):
    """What its files take on the disk."""
    def sizes():
        return {each.name: each.stat().st_blocks * 512 for each in member.store_tree.parent.iterdir()}

    until(lambda: sum(sizes().values()) < size, 20, f"store below {size} bytes", despite=FileNotFoundError, details=sizes)


def test_a_compaction_alone_gives_back_the_room_of_long_values(api):
    with Cluster(("apus",)) as cluster:
        member = cluster.leader()
        with open_channel(member.endpoint) as channel:
            fill(api.grpc.KVStub(channel), api, rounds=7)
        # They were written once: the store has the log's files.
        inodes = {each.stat().st_ino for each in member.data.glob("member/store/values-*")}
        assert inodes and inodes <= {each.stat().st_ino for each in member.data.glob("member/wal/*.wal")}
        cluster.ctl("compact", str(member.status()["header"]["revision"]), check=True)
        wait_until_store_is_below(member, 70 << 20)
        assert member.status()["dbSize"] < 70 << 20


@pytest.mark.alone
def test_gives_space_back_while_it_serves(api):
    with Cluster(("apus",) * 3) as cluster:
        member = cluster.leader()
        with open_channel(member.endpoint) as channel:
            stub = api.grpc.KVStub(channel)
            # A third of each file is removed: too little for the member to empty it by itself.
            put(stub, api, range(1200))
            for key in range(0, 1200, 3):
                stub.DeleteRange(api.rpc.DeleteRangeRequest(key=b"key/%04d" % key))
            load = Load(stub, api)
            load.start()
            at = member.status()["header"]["revision"]
            cluster.ctl("compact", "--physical", str(at), check=True)
            before = member.status()
            cluster.ctl("defrag", endpoints=[member.endpoint], check=True)
            after = member.status()
            load.stop()
        assert before["dbSize"] > 70 << 20
        assert after["dbSize"] < 52 << 20, "50 MiB are alive"
        assert sorted(name for name in os.listdir(member.store_tree.parent) if not name.startswith("values-")) == [
            "store.lmdb", "store.lmdb-lock", "store.lock"]
        wait_until_store_is_below(member, 52 << 20)
        assert len(load.times) > 5
        assert max(load.times) < 3, sorted(load.times)[-5:]
        # Everything is still there, what was written meanwhile included.
        last = cluster.ctl("get", "load", "--print-value-only", check=True).stdout
        assert int(last) >= len(load.times) - 1
        assert cluster.ctl("get", "key/", "--prefix", "--count-only", "-w", "fields").stdout.count('"Count" : 800') == 1


@pytest.mark.parametrize("wait", [0.0, 0.02, 0.05, 0.1, 0.2])
def test_a_kill_leaves_a_good_store(api, wait):
    with Cluster(("apus",)) as cluster:
        member = cluster.leader()
        with open_channel(member.endpoint) as channel:
            fill(api.grpc.KVStub(channel), api)
            at = member.status()["header"]["revision"]
            cluster.ctl("compact", "--physical", str(at), check=True)
            maintenance = api.grpc.MaintenanceStub(channel)
            kv = api.grpc.KVStub(channel)
            hashed = maintenance.HashKV(api.rpc.HashKVRequest(revision=at)).hash
            defragmented = maintenance.Defragment.future(api.rpc.DefragmentRequest())
            kv.Put(api.rpc.PutRequest(key=b"during", value=b"it"))
            time.sleep(wait)
            member.kill()
            defragmented.exception()
        member.start().wait_ready()
        cluster.leader()
        with open_channel(member.endpoint) as channel:
            maintenance = api.grpc.MaintenanceStub(channel)
            assert maintenance.HashKV(api.rpc.HashKVRequest(revision=at)).hash == hashed
            got = api.grpc.KVStub(channel).Range(api.rpc.RangeRequest(key=b"during"))
            assert [each.value for each in got.kvs] == [b"it"]
        assert "store.lmdb.tmp" not in os.listdir(member.store_tree.parent)
        cluster.ctl("defrag", check=True)
        assert member.status()["dbSize"] < 40 << 20
