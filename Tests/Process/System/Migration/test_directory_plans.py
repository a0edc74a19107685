"""One real directory for each plan that chooses between the store and etcd's database. etcd judges the result."""

import json
import os
import shutil

import pytest
from kit import APUSUTL, ETCDUTL, free_ports, protos, until
from kit.damaged_members import apusutl, get
from kit.diagnosis import doctor
from kit.snapshots import ours, run
from kit.swaps import PATIENCE, compatible, database, frozen_database, put, rpc, swap, versions, wait_until_open

WRITTEN = {"exported": "balance=1000", "long": "x" * 3000, "late": "value"}


def flip(file, text):
    content = file.read_bytes()
    assert text in content
    file.write_bytes(content.replace(text, text[:-1] + bytes([text[-1] ^ 1])))


def run_etcd(member):
    swap(member, "etcd35")
    put(member, "by-etcd")
    member.stop()


def compare_an_intact_value(member):
    swap(member, "etcd35")
    member.cluster.ctl("txn", stdin='value("late") = "value"\n\nput by-etcd value\n\n\n', check=True)
    member.stop()


def add_role(member):
    swap(member, "apus")
    member.cluster.ctl("role", "add", "reader", check=True)
    member.cluster.ctl("role", "grant-permission", "reader", "read", "tenant-1", check=True)
    member.stop()


def swap_the_damaged_value(member, comparison='value("exported") = "balance=1001"'):
    swap(member, "etcd35")
    done = member.cluster.ctl("txn", stdin=f"{comparison}\n\nput order paid\n\n\n", check=True)
    assert "SUCCESS" in done.stdout
    member.stop()


def compact_the_damaged_value(member):
    swap(member, "etcd35")
    written = json.loads(member.cluster.ctl("put", "exported", "new", "-w", "json", check=True).stdout)
    member.cluster.ctl("compact", "--physical", str(written["header"]["revision"]), check=True)
    member.stop()


def add_lease(member, ttl=8252):
    swap(member, "apus")
    rpc(member, "Lease.LeaseGrant", protos.load().rpc.LeaseGrantRequest(ID=0x4D, TTL=ttl))
    member.stop()


def revoke_in_etcd(member):
    swap(member, "etcd35")
    member.cluster.ctl("lease", "revoke", "4d", check=True)
    member.stop()


def compact_at_a_tombstone(member):
    with frozen_database(member):
        swap(member, "apus")
        put(member, "deleted")
        deletion = json.loads(member.cluster.ctl("del", "deleted", "-w", "json", check=True).stdout)
        member.cluster.ctl("compact", "--physical", str(deletion["header"]["revision"]), check=True)
        member.stop()


def defragment(member):
    assert run(ETCDUTL, "defrag", "--data-dir", member.data)[0] == 0


def lose_record(member):
    (member.data / "member/store/etcd-db.json").write_text("damaged")


EVENTS = {
    "etcd": run_etcd,
    "defrag": defragment,
    "compact": compact_at_a_tombstone,
    "role": add_role,
    "bad-role": lambda member: flip(database(member), b"tenant-1"),
    "lease": add_lease,
    "revoke": revoke_in_etcd,
    "bad-lease": lambda member: flip(database(member), bytes.fromhex("084d10bc40")),
    "short-lease": lambda member: add_lease(member, ttl=75),
    "bad-short-lease": lambda member: flip(database(member), bytes.fromhex("084d104b")),
    "etcd-compact": compact_the_damaged_value,
    "etcd-txn": compare_an_intact_value,
    "compare": swap_the_damaged_value,
    "compare-version": lambda member: swap_the_damaged_value(member, 'version("exported") = "0"'),
    "bad-version": lambda member: flip(database(member), b"exported\x10\x02\x18\x02\x20\x01"),
    "bad-record": lose_record,
    "bad-export": lambda member: flip(database(member), b"balance=1000"),
    "bad-long-value": lambda member: flip(database(member), WRITTEN["long"].encode()),
    "cut-export": lambda member: os.truncate(database(member), 8192),
    "bad-snap": lambda member: flip(max(member.data.glob("member/snap/*.snap")), b"members"),
    "bad-store": lambda member: member.store_tree.write_bytes(b"damaged"),
    "bad-value": lambda member: flip(member.store_tree, b"balance=1000"),
    "no-store": lambda member: shutil.rmtree(member.store_tree.parent),
    "no-tree": lambda member: member.store_tree.unlink(),
    "no-values": lambda member: [file.unlink() for file in member.data.glob("member/store/values-*")],
    "no-wal": lambda member: shutil.rmtree(member.data / "member/wal"),
}


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """A directory whose export lacks the last write."""
    with compatible(["apus"]) as cluster:
        (member,) = cluster.members
        for key in ("exported", "long"):
            put(member, key, WRITTEN[key])
        until(lambda: versions(member)["storage"] == "3.5.0", PATIENCE)
        member.stop()
        with frozen_database(member):
            swap(member, "apus")
            put(member, "late")
            member.stop()
        return shutil.move(member.data, tmp_path_factory.mktemp("original"))


@pytest.fixture
def member(original, events):
    cluster = compatible(["apus"])
    (member,) = cluster.members
    try:
        assert run("cp", "-a", "--sparse=always", original, member.data)[0] == 0
        for event in events.split():
            EVENTS[event](member)
        yield member
    finally:
        cluster.__exit__()


def served(member):
    return {key: get(member, key) for key in WRITTEN}


@pytest.mark.parametrize(("events", "imports", "kept"), [
    ("bad-export defrag", False, None),
    ("bad-snap defrag", False, None),
    ("bad-record", False, None),
    ("cut-export", False, "snap/db.obsolete"),
    ("etcd cut-export", False, "snap/db.obsolete"),
    ("bad-export etcd-txn", False, "snap/db.obsolete"),
    ("etcd", True, None),
    ("compact etcd", True, None),
    ("etcd bad-snap", True, None),
    ("etcd bad-store", True, "store/damaged"),
    ("etcd bad-value", True, "store.obsolete"),
    ("bad-store", True, "store/damaged"),
    ("no-store", True, None),
    ("no-tree", True, None),
    ("no-values", True, "store/damaged"),
])
def test_a_start_serves_every_write_and_leaves_the_way_back_open(member, events, imports, kept):
    assert ("builds the store" in run(APUSUTL, "check", member.data)[1]) == imports
    swap(member, "apus")
    assert ("taking over" in member.log_since_start()) == imports
    wait_until_open(member, "3.5")
    named = [line for line in member.metrics().splitlines() if line.startswith("apus_kept_files")]
    assert named == ([f'apus_kept_files{{path="{member.data}/member/{kept}"}} 1'] if kept else [])
    assert served(member) == WRITTEN
    swap(member, "etcd35")
    assert served(member) == WRITTEN
    assert "etcd" not in events or get(member, "by-etcd") == "value"


@pytest.mark.parametrize("events", ["bad-export compare", "bad-export bad-long-value compare etcd-compact",
                                    "bad-version bad-long-value compare-version etcd-compact"])
def test_a_write_that_the_damage_has_decided_is_kept_and_so_is_the_store(member):
    swap(member, "apus")
    assert get(member, "order") == "paid" and "may be damaged" in member.log_since_start()
    assert b"balance=1000" in (member.data / "member/store.obsolete/store.lmdb").read_bytes()
    assert "store.obsolete" in doctor(member.cluster)[1]["copies"]["seen"]


@pytest.mark.parametrize("events", ["bad-long-value etcd-txn etcd-compact"])
def test_the_store_wins_although_etcd_has_compacted_another_key(member):
    swap(member, "apus")
    assert get(member, "long") == WRITTEN["long"]


def test_a_voter_agrees_with_the_others_after_learners_were_removed():
    cluster = compatible(["apus", "etcd35"], ETCD_STRICT_RECONFIG_CHECK="false")
    member, other = cluster.members
    with cluster:
        put(member, "exported", WRITTEN["exported"])
        wait_until_open(member, "3.5")
        member.stop()
        EVENTS["bad-export"](member)
        swap(member, "etcd35")
        options = {"endpoints": [cluster.leader().endpoint], "timeout": PATIENCE}
        added = cluster.ctl_despite(["unhealthy"], "member", "add", "new", "--learner", "-w", "json",
                                    f"--peer-urls=http://127.0.0.1:{free_ports(1)[0]}", **options)
        cluster.ctl_despite(["unhealthy"], "member", "remove", f"{json.loads(added.stdout)['member']['ID']:x}", **options)
        txn = 'value("exported") = "balance=1000"\n\nput order paid\n\nput order refused\n\n'
        cluster.ctl("--command-timeout=20s", "txn", endpoints=[other.endpoint], stdin=txn, check=True)
        assert get(member, "order") == "refused"
        member.stop()
        swap(member, "apus")
        assert get(member, "order") == get(other, "order") == "paid"


@pytest.mark.extended
@pytest.mark.parametrize(("size", "order"), [(2, "paid"), (3, "refused")])
def test_after_a_removal_the_damage_decides_only_for_a_sole_voter(size, order):
    cluster = compatible(["apus"] + ["etcd35"] * (size - 1))
    member, removed = cluster.members[0], cluster.members[-1]
    with cluster:
        put(member, "exported", WRITTEN["exported"])
        wait_until_open(member, "3.5")
        member.stop()
        EVENTS["bad-export"](member)
        swap(member, "etcd35")
        cluster.move_leader(member)
        cluster.remove(removed.name, endpoints=[member.endpoint], timeout=PATIENCE)
        txn = 'value("exported") = "balance=1001"\n\nput order paid\n\nput order refused\n\n'
        assert "SUCCESS" in cluster.ctl("--command-timeout=20s", "txn", endpoints=[member.endpoint], stdin=txn, check=True).stdout
        member.stop()
        swap(member, "apus")
        assert get(member, "order") == order


@pytest.mark.parametrize(("events", "state"), [
    ("lease bad-lease etcd", "TTL(8252s)"),
    ("short-lease bad-short-lease etcd", "TTL(75s)"),
    ("lease revoke", "expired"),
])
def test_the_store_wins_if_a_lease_differs_that_etcd_has_not_revoked(member, events, state):
    swap(member, "apus")
    assert state in member.cluster.ctl("lease", "timetolive", "4d", check=True).stdout
    assert ("contradicts the store" in member.log_since_start()) == ("bad" in events)


@pytest.mark.parametrize("events", ["role etcd", "role bad-role etcd"])
def test_the_store_wins_if_a_role_differs_that_etcd_has_not_changed(member, events):
    swap(member, "apus")
    assert "tenant-1" in member.cluster.ctl("role", "get", "reader", check=True).stdout
    assert ("db.obsolete" in str(doctor(member.cluster)[1])) == ("bad-role" in events)
    assert ("may have served damaged data" in member.log_since_start()) == ("bad-role" in events)


@pytest.mark.parametrize("events", ["bad-export"])
def test_the_checksum_of_the_export_is_compared(member, tmp_path):
    assert "do not match their checksum" in run(APUSUTL, "check", member.data)[1]
    copy = shutil.copy(database(member), tmp_path)
    assert run(APUSUTL, "snapshot", "status", copy)[0] == 1
    assert "is damaged" in str(apusutl("snapshot", "restore", copy, "--skip-hash-check", "--data-dir", tmp_path / "new").stderr)
    EVENTS["bad-store"](member)
    member.start().wait_log("in standby", PATIENCE)


@pytest.mark.parametrize("events", ["defrag", "no-wal"])
def test_all_commands_see_the_same_keys(member, events, tmp_path):
    flags = ["--accept-loss"] * ("no-wal" in events)
    ours("snapshot", "save", tmp_path / "saved", "--data-dir", member.data, *flags)
    ours("salvage", tmp_path / "salvaged", "--data-dir", member.data, *flags)
    ours("snapshot", "restore", database(member), "--skip-hash-check", "--data-dir", tmp_path / "restored", *flags)
    paths = [member.data, database(member), *(tmp_path / name for name in ("saved", "salvaged", "restored"))]
    (keys,) = {ours("dump", "store", "--table=key", path) for path in paths}
    assert "late" in keys


@pytest.mark.parametrize("events", ["bad-export etcd-txn"])
def test_a_restore_does_not_take_the_store_for_a_database_that_etcd_has_changed(member, events, tmp_path):
    done = apusutl("snapshot", "restore", database(member), "--skip-hash-check", "--data-dir", tmp_path / "restored")
    assert done.returncode != 0 and "is not the last export" in done.stderr, done.stderr


@pytest.mark.parametrize("events", ["bad-value", "bad-value no-wal", "bad-store", "cut-export"])
def test_salvage_takes_from_the_export_what_the_store_has_lost(member, events, tmp_path):
    flags = ["--accept-loss"] * ("no-wal" in events)
    assert "lost values: 0, other damaged places: 0" in ours("salvage", tmp_path / "saved", "--data-dir", member.data, *flags)
    keys = ours("dump", "store", "--table=key", tmp_path / "saved")
    assert "balance=1000" in keys and "late" in keys


@pytest.mark.parametrize("events", [""])
def test_the_wal_of_a_restored_member_is_not_replayed_into_a_blank_store(member, tmp_path):
    ours("snapshot", "save", tmp_path / "saved", "--data-dir", member.data)
    shutil.rmtree(member.data)
    ours("snapshot", "restore", tmp_path / "saved", "--data-dir", member.data)
    for _ in range(2):
        swap(member, "apus")
        assert served(member) == WRITTEN
        member.stop()
        member.store_tree.unlink()
    database(member).unlink()
    assert member.start().process.wait(PATIENCE) == 1 and "entries between them are missing" in member.log_since_start()


def test_a_takeover_without_space_for_the_way_back_changes_nothing(disk):
    cluster = compatible(["etcd35"])
    (member,) = cluster.members
    member.data = disk / "data"
    with cluster:
        put(member, "key")
        member.kill()
        with open(disk / "ballast", "wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(disk).free - (50 << 20))

        def files():
            return {path: path.stat().st_mtime_ns for path in member.data.rglob("*")}

        before = files()
        member.kind = "apus"
        assert member.start().process.wait(PATIENCE) == 1
        assert "ETCD_COMPATIBLE_WITH=off" in member.log_since_start() and files() == before
        member.environment["ETCD_COMPATIBLE_WITH"] = "off"
        swap(member, "apus")
        assert get(member, "key") == "value"
