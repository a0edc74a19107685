"""Members that are all damaged mend each other record by record, and they compare more than their keys."""

import pytest
from kit import Cluster, fill_disk, until
from kit.damaged_members import PATIENCE, RESTARTING, flip_in_wal, get, request
from kit.store_files import flip, remove_with_summary
from Sweep.recording import check_syncs, record_file_calls

VALUES = {"key-one": "value-one", "key-two": "value-two" + "x" * 2000, "key-three": "value-three"}


@pytest.fixture
def filled():
    cluster = Cluster(flags=["--hash-check-interval=300ms"])
    cluster.trace = record_file_calls(cluster.members[0])
    with cluster:
        for key, value in VALUES.items():
            cluster.ctl("put", key, value, check=True)
        until(lambda: all(b"value-three" in each.store_tree.read_bytes() for each in cluster.members), PATIENCE)
        yield cluster


def wait_intact(cluster, probe="/health"):
    for member in cluster.members:
        until(lambda member=member: {key: get(member, key) for key in VALUES} == VALUES
              and request(member, probe)[0] == 200, PATIENCE, despite=RESTARTING)


def test_values_are_mended_in_service_and_a_lost_one_makes_nobody_unready(filled):
    for member, value in zip(filled.members, VALUES.values()):
        flip(member, value)
    wait_intact(filled)
    for member in filled.members:
        member.wait_log("repaired the store with records")
        assert "standby" not in member.log_text()

    for member in filled.members:
        member.kill()
        flip(member, "value-one")
    filled.start()
    assert [get(member, "key-one") for member in filled.members] == [503] * 3
    for member in filled.members:
        member.wait_log("no reachable member has an intact store", PATIENCE)
        until(lambda member=member: request(member, "/readyz")[0] == 200, PATIENCE)
        assert member.metric("apus_repairs_total") >= 1
        until(lambda member=member: get(member, "key-two") == VALUES["key-two"], PATIENCE)


def test_members_that_are_all_in_standby_mend_each_other(filled):
    filled.ctl("put", "lost", "no-copy-is-left", check=True)
    until(lambda: all(b"no-copy" in each.store_tree.read_bytes() for each in filled.members), PATIENCE)
    for member, key in zip(filled.members, VALUES):
        member.kill()
        flip(member, "no-copy")
        flip(member, key)
    for member in filled.members:
        member.start().wait_log("in standby")
    wait_intact(filled, "/readyz")


def test_a_value_that_shares_its_bytes_with_the_wal_is_mended_in_both(filled):
    values = [f"large-{member.name}" + "x" * 100_000 for member in filled.members]
    for member, value in zip(filled.members, values):
        filled.ctl("put", f"key-{member.name}", stdin=value, check=True)
    for member, value in zip(filled.members, values):
        until(lambda member=member: b"key-m3" in member.store_tree.read_bytes(), PATIENCE)
        if not any(member.store_tree.parent.glob("values-*.segment")):
            pytest.skip("the file system does not share WAL segments")
        flip_in_wal(member, value)
        until(lambda member=member, value=value: get(member, f"key-{member.name}") == value
              and member.metric("apus_repairs_total"), PATIENCE)
    for member in filled.members:
        member.kill()
    check_syncs(filled.trace)
    wait_intact(filled.start())


def test_a_record_is_mended_without_space_for_a_second_store(disk):
    cluster = Cluster()
    member = cluster.members[0]
    member.data = disk / "data"
    with cluster:
        for key, value in [*((f"large{number}", "x" * 1_000_000) for number in range(3)), *VALUES.items()]:
            cluster.ctl("put", key, stdin=value, check=True)
        wait_intact(cluster)
        member.stop()
        flip(member, "key-one")
        (disk / "spare").write_bytes(bytes(2 << 20))
        fill_disk(disk)
        (disk / "spare").unlink()
        member.start().wait_log("repaired the store with records", PATIENCE)


def test_a_member_that_lacks_a_lease_or_a_user_is_outvoted(filled):
    lease = filled.ctl("lease", "grant", "3600", check=True).stdout.split()[1]
    filled.ctl("user", "add", "alice", "--no-password", check=True)
    member = filled.followers()[0]
    for table, command, expected in ((b"lease", "lease", lease), (b"authUsers", "user", "alice")):
        wait_intact(filled)
        member.stop()
        remove_with_summary(member, table)
        member.start().wait_log("repaired the store", PATIENCE)
        assert "differs from the majority's" in member.log_since_start()
        wait_intact(filled)
        assert expected in filled.ctl(command, "list", endpoints=[member.endpoint], check=True).stdout
