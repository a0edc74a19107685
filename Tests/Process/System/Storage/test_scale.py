"""A million keys: they load without error, all members agree, and a restart takes seconds, as does one from a backup."""

import resource
import subprocess
import time

import pytest
from kit import APUSUTL, Cluster, open_channel
from kit.load import fill


@pytest.mark.alone
def test_a_million_keys(api, tmp_path):
    count = 1_000_000
    with Cluster() as cluster:
        leader = cluster.leader()
        fill(leader.endpoint, count)
        for member in cluster.members:
            kv = api.grpc.KVStub(open_channel(member.endpoint))
            answer = kv.Range(api.rpc.RangeRequest(key=b"bench/", range_end=b"bench0", count_only=True), timeout=20)
            assert answer.count == count
        for member in cluster.members:
            assert member.stop() is not None
        started = time.monotonic()
        for member in cluster.members:
            member.start()
        for member in cluster.members:
            member.wait_ready(30)
        took = time.monotonic() - started
        assert took < 15, f"restart took {took:.1f} s"
        kv = api.grpc.KVStub(open_channel(leader.endpoint))
        answer = kv.Range(api.rpc.RangeRequest(key=b"bench/", range_end=b"bench0", count_only=True), timeout=20)
        assert answer.count == count
        print(f"restart with a million keys: {took:.1f} s")
        cluster.ctl("snapshot", "save", tmp_path / "backup.db", endpoints=[leader.endpoint], timeout=120, check=True)
    # Processor time: what else the machine does, and its disk, do not count.
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([APUSUTL, "snapshot", "restore", tmp_path / "backup.db", "--data-dir", tmp_path / "data"],
                   capture_output=True, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    took = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    assert took < 30, f"the restore took {took:.1f} s"
    print(f"restore of a million keys: {took:.1f} s of processor time")
