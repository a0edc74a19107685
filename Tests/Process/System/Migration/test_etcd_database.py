"""member/snap/db follows the store by appending, and etcd finds the same data in it."""

import contextlib
import os
import random
import shutil

import pytest
from kit import ETCDUTL, Cluster, protos, until
from kit.damaged_members import get
from kit.snapshots import run
from kit.swaps import (
    ETCDS,
    PATIENCE,
    TIMERS,
    compatible,
    database,
    failing_exports,
    minor_version,
    put,
    rpc,
    swap,
    wait_for_version,
    wait_until_open,
)


def restored_by_etcd(file, etcd):
    cluster = Cluster([etcd], TIMERS)
    # This also runs bbolt's own check of all pages.
    assert run(ETCDUTL, "snapshot", "status", file)[0] == 0
    assert run(ETCDUTL, "snapshot", "restore", file, "--skip-hash-check", "--data-dir", cluster.members[0].data)[0] == 0
    return cluster


def fill_tree(member, megabytes):
    """Writes long keys. Long values would lie outside the tree, and take or free their space in the background."""
    for batch in range(megabytes * 10):
        puts = [{"request_put": {"key": (b"old/%d/%d" % (batch, number)).ljust(1000)}} for number in range(100)]
        rpc(member, "KV.Txn", protos.load().rpc.TxnRequest(success=puts), timeout=PATIENCE)


def leave_free(disk, size):
    with open(disk / "ballast", "wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(disk).free - size)


def test_a_clean_stop_leaves_every_write_in_the_file(tmp_path):
    with compatible(["apus"], ETCD_ETCD_DB_MAX_AGE="1h") as cluster:
        (member,) = cluster.members
        wait_for_version(member, "3.5")
        put(member, "last")
        member.stop()
        with restored_by_etcd(shutil.copy(database(member), tmp_path), "etcd35") as restored:
            assert get(restored.members[0], "last") == "value"


@pytest.mark.parametrize("etcd", ETCDS)
def test_appends_survive_compactions_of_the_newest_revision(etcd, tmp_path):
    """Such a compaction removes deletions and versions that the file has not got yet."""
    api, rng = protos.load().rpc, random.Random(1)

    def state(member):
        keys = rpc(member, "KV.Range", api.RangeRequest(key=b"k", range_end=b"l"))
        leases = rpc(member, "Lease.LeaseLeases", api.LeaseLeasesRequest()).leases
        return list(keys.kvs), keys.header.revision, sorted(lease.ID for lease in leases)

    with compatible(["apus"], minor_version(etcd), ETCD_ETCD_DB_MAX_AGE="1h") as cluster:
        (member,) = cluster.members
        wait_for_version(member, minor_version(etcd))
        for name in "ab":
            put(member, name, "x" * 1_000_000)
        member.stop()
        swap(member, "apus")
        until(lambda: member.metric("apus_etcd_db_size_bytes") > 2e6 and member.metric("apus_etcd_db_exports_total"), PATIENCE)
        rewrites = member.metric("apus_etcd_db_exports_total")
        for _ in range(4):
            lease = rpc(member, "Lease.LeaseGrant", api.LeaseGrantRequest(TTL=3600)).ID
            for _ in range(8):
                rpc(member, "KV.DeleteRange", api.DeleteRangeRequest(key=b"k%d" % rng.randrange(24)))
                for _ in range(2):
                    request = api.PutRequest(key=b"k%d" % rng.randrange(12), value=rng.randbytes(rng.randrange(3000)), lease=lease)
                    revision = rpc(member, "KV.Put", request).header.revision
            rpc(member, "KV.Compact", api.CompactionRequest(revision=revision, physical=True))
        until(lambda: request.value in database(member).read_bytes() and not member.metric("apus_etcd_db_replay_bytes"), PATIENCE)
        assert member.metric("apus_etcd_db_exports_total") == rewrites, member.log_since_start()
        expected = state(member)
        with restored_by_etcd(shutil.copy(database(member), tmp_path), etcd) as restored:
            assert state(restored.members[0]) == expected
            for each in (member, restored.members[0]):
                for pair in expected[0]:
                    rpc(each, "KV.Put", api.PutRequest(key=pair.key))
            expected = state(member)
            assert state(restored.members[0]) == expected
        hashed = rpc(member, "Maintenance.HashKV", api.HashKVRequest()).hash
        for kind in (etcd, "apus"):
            swap(member, kind)
            assert state(member) == expected and rpc(member, "Maintenance.HashKV", api.HashKVRequest()).hash == hashed
            member.stop()
        assert not list(member.data.rglob("*.obsolete"))


def test_a_defragmentation_erases_compacted_values_from_the_file():
    with compatible(["apus"], ETCD_ETCD_DB_MAX_AGE="100ms") as cluster:
        (member,) = cluster.members
        put(member, "large", "x" * 1_000_000)
        put(member, "key", "top secret")
        until(lambda: b"top secret" in database(member).read_bytes(), PATIENCE, despite=OSError)
        put(member, "key")
        cluster.ctl("compact", "--physical", "4", check=True)
        cluster.ctl("defrag", check=True)
        until(lambda: b"top secret" not in database(member).read_bytes(), PATIENCE)


def test_the_file_shrinks_after_a_clean_up():
    with compatible(["apus"], ETCD_QUOTA_BACKEND_BYTES="5000000") as cluster:
        (member,) = cluster.members
        for number in range(4):
            put(member, f"old/{number}", "x" * 1_000_000)
        swap(member, "apus")
        until(lambda: member.metric("apus_etcd_db_size_bytes") > 4_000_000, PATIENCE)
        cluster.ctl("del", "--prefix", "old/", check=True)
        put(member, "key")
        cluster.ctl("compact", "--physical", "7", check=True)
        until(lambda: database(member).stat().st_size < 1_000_000, PATIENCE)
        assert "defragmenting" not in member.log_since_start()


@pytest.mark.parametrize("can_rewrite", [True, pytest.param(False, marks=pytest.mark.extended)])
def test_a_flipped_bit_is_found_and_the_file_is_written_anew(can_rewrite):
    with compatible(["apus"], ETCD_SCRUB_INTERVAL="200ms", ETCD_ETCD_DB_MAX_AGE="100ms") as cluster:
        (member,) = cluster.members
        put(member, "account", "balance=1000")

        def flip_until_noticed():
            # An ordinary rewrite may replace the file before it is verified.
            if "fails verification" in member.log_text():
                return True
            with database(member).open("r+b") as file:
                if (at := file.read().rfind(b"balance=1000")) >= 0:
                    os.pwrite(file.fileno(), b"c", at)
            return False

        until(lambda: b"balance=1000" in database(member).read_bytes(), PATIENCE, despite=FileNotFoundError)
        with contextlib.nullcontext() if can_rewrite else failing_exports(member):
            until(flip_until_noticed, PATIENCE, despite=FileNotFoundError)
            until(lambda: can_rewrite or "removed etcd's database" in member.log_text(), PATIENCE)
        until(lambda: b"calance=1000" not in database(member).read_bytes(), PATIENCE, despite=FileNotFoundError)
        wait_until_open(member, "3.5")
        swap(member, "etcd35")
        assert get(member, "account") == "balance=1000"


@pytest.mark.extended
def test_a_tight_disk_keeps_the_file_until_a_defragmentation_needs_its_space(disk):
    assert run("mount", "-o", "remount,size=900m", disk)[0] == 0
    cluster = compatible(["apus"], ETCD_ETCD_DB_MAX_AGE="100ms")
    (member,) = cluster.members
    member.data = disk / "data"
    with cluster:
        for number in range(170):
            put(member, f"large/{number}", "x" * 1_000_000)
        swap(member, "apus")
        wait_until_open(member, "3.5")
        leave_free(disk, 155_000_000)
        appends = member.metric("apus_etcd_db_appends_total")
        put(member, "key")
        until(lambda: member.metric("apus_etcd_db_appends_total") > appends, PATIENCE)
        assert "removed etcd's database" not in member.log_text()
        cluster.ctl_despite(["space"], "--command-timeout=25s", "defrag", timeout=PATIENCE)
        member.wait_log("removed etcd's database", PATIENCE)


def test_the_size_of_the_file_is_known_before_the_first_export():
    with compatible(["apus"]) as cluster:
        (member,) = cluster.members
        wait_until_open(member, "3.5")
        member.stop()
        with failing_exports(member):
            swap(member, "apus")
            assert member.metric("apus_etcd_db_size_bytes") == database(member).stat().st_size


@pytest.mark.extended
def test_a_damaged_file_is_not_kept_on_a_tight_disk(disk):
    cluster = compatible(["apus"], ETCD_SCRUB_INTERVAL="200ms")
    (member,) = cluster.members
    member.data = disk / "data"
    with cluster:
        put(member, "account", "balance=1000")
        fill_tree(member, megabytes=14)
        member.stop()
        with failing_exports(member):
            swap(member, "apus")
            member.wait_log("failed to update etcd's database", PATIENCE)
            # This is enough for the member, but not for a second export.
            leave_free(disk, 27_000_000)
            with database(member).open("r+b") as file:
                os.pwrite(file.fileno(), b"c", file.read().rindex(b"balance=1000"))
            member.wait_log("removed etcd's database", PATIENCE)
            assert "it is damaged" in member.log_since_start()
            assert not database(member).exists() and not list(member.data.rglob("*.obsolete"))


@pytest.mark.extended
def test_an_automatic_defragmentation_gets_the_space_of_the_file(disk):
    assert run("mount", "-o", "remount,size=900m", disk)[0] == 0
    api = protos.load().rpc
    cluster = compatible(["apus"], ETCD_SPACE_POLICY="auto")
    (member,) = cluster.members
    member.data = disk / "data"
    with cluster:
        fill_tree(member, megabytes=80)
        member.stop()
        # The file cannot shrink, so it still has the deleted keys.
        with failing_exports(member):
            swap(member, "apus")
            rpc(member, "KV.DeleteRange", api.DeleteRangeRequest(key=b"old/", range_end=b"old0"), timeout=PATIENCE)
            revision = rpc(member, "KV.Put", api.PutRequest(key=b"key", value=b"value")).header.revision
            rpc(member, "KV.Compact", api.CompactionRequest(revision=revision, physical=True), timeout=PATIENCE)
            # The defragmentation is due after a minute, and needs 128 MiB.
            leave_free(disk, 100 << 20)
            member.wait_log("defragmenting to reclaim", 2 * PATIENCE)
            assert "removed etcd's database" in member.log_since_start()
        assert get(member, "key") == "value"
