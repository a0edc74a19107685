"""A read error proves nothing about the bytes: when it has passed, members serve again with their own files."""

import json
import os

import pytest
from kit import Cluster, until
from kit.damaged_members import LONG, PATIENCE, RESTARTING, SHORT, get, request
from kit.read_errors import allow_read_errors, failing_reads
from kit.store_files import flip
from kit.swaps import put

SCRUB = "--scrub-interval=200ms"
# Read errors count as damage after 30 election timeouts.
IMPATIENT = ["--heartbeat-interval=20", "--election-timeout=200"]
WAITS = "cannot read its files, and resumes when it can"
LAST_RESORT = "Only if the device has lost the data"


def unreliable(size, *flags):
    cluster = Cluster(("apus",) * size, flags=["--backend-batch-interval=50ms", *flags])
    allow_read_errors(cluster)
    return cluster


def fill(cluster):
    put(cluster.members[0], "long", LONG)
    put(cluster.members[0], "short", SHORT)
    until(lambda: all(SHORT.encode() in member.store_tree.read_bytes() for member in cluster.members), PATIENCE)


def wait_healthy(member):
    until(lambda: request(member, "/health")[0] == 200, PATIENCE, "health", despite=RESTARTING,
          details=lambda: member.log_text()[-3000:])
    for key, value in (("short", SHORT), ("long", LONG)):
        # A read can fail while other members restart, but it must not be wrong.
        assert until(lambda key=key: isinstance(found := get(member, key), str) and found, PATIENCE, despite=RESTARTING) == value


def wait_resumed(member):
    wait_healthy(member)
    assert member.metric("apus_repairs_total") == 0 and "\napus_kept_files" not in member.metrics()


def test_all_members_resume_and_one_alone_is_not_repaired():
    with unreliable(3, SCRUB, "--membership=auto") as cluster:
        fill(cluster)
        for hit in (cluster.members, cluster.members[:1]):
            seen = {member: len(member.log_text()) for member in hit}
            with failing_reads(hit):
                until(lambda seen=seen: all(WAITS in member.log_text()[at:] for member, at in seen.items()), PATIENCE)
            for member in hit:
                wait_resumed(member)
                assert "cannot repair" not in member.log_text()


@pytest.mark.parametrize(("part", "message"), [("/wal/", WAITS), ("store.lmdb", "cannot read all its files")], ids=["wal", "store"])
def test_a_start_waits_and_does_not_turn_to_the_export(part, message):
    with unreliable(1, "--compatible-with=3.5") as cluster:
        (member,) = cluster.members
        fill(cluster)
        member.stop()
        with failing_reads([member], part):
            member.start().wait_log(message, PATIENCE)
        wait_resumed(member)


def test_a_sole_member_reads_its_values_and_its_wal_again():
    with unreliable(1, SCRUB) as cluster:
        (member,) = cluster.members
        fill(cluster)
        with failing_reads([member], ".packed"):
            until(lambda: member.metric("apus_store_damaged_values") == 1, PATIENCE)
        wait_resumed(member)
        with failing_reads([member], ".wal"):
            member.wait_log("cannot read the WAL, and tries again", PATIENCE)
        assert "found damage in the WAL" not in member.log_text() and "standby" not in member.log_text()


def test_wrong_bytes_keep_a_member_in_standby_until_they_are_right():
    with unreliable(1) as cluster:
        (member,) = cluster.members
        put(member, "some-key")
        fill(cluster)
        member.stop()
        flip(member, "some-key")
        with failing_reads([member]):
            member.start().wait_log(WAITS, PATIENCE)
        member.wait_log("cannot repair its damage now", PATIENCE)
        assert get(member, "short") == 503
        flip(member, "rome-key")
        wait_resumed(member)


def test_a_short_error_beside_a_damaged_value_passes():
    with unreliable(1, SCRUB) as cluster:
        (member,) = cluster.members
        fill(cluster)
        member.stop()
        flip(member, "long-secret")
        member.start().wait_ready(PATIENCE)
        with failing_reads([member], "store.lmdb"):
            until(lambda: "stops serving" in member.log_text(), PATIENCE, interval=0.002)
        member.wait_log("resumes", PATIENCE)
        until(lambda: get(member, "short") == SHORT, PATIENCE, despite=RESTARTING)


def test_a_wrong_version_of_the_tree_is_no_false_alarm():
    with unreliable(1) as cluster:
        (member,) = cluster.members
        member.stop()
        with member.store_tree.open("r+b") as tree:
            os.pwrite(tree.fileno(), b"\3", 20)
        member.start().wait_log("cannot repair its damage now", PATIENCE)
        assert "files are intact" not in member.log_text()


@pytest.mark.parametrize(("reason", "can_save", "tries_repair"), [
    ("a wrong checksum", True, False),
    ("a page cannot be read, but may be intact; check the device", False, False),
    pytest.param("a wrong checksum", False, True, marks=pytest.mark.extended),
], ids=["counted", "read-error", "uncounted"])
def test_a_false_alarm_that_cannot_be_counted_is_taken_for_a_repeated_one(reason, can_save, tries_repair):
    with Cluster(["apus"]) as cluster:
        (member,) = cluster.members
        fill(cluster)
        member.stop()
        if not can_save:
            (member.data / "repairs.json").mkdir()
        # This is how a member tells its next process why it has stopped serving.
        member.environment["APUS_RESTARTED"] = json.dumps({"standby": {"_0": {"kind": "store", "reason": reason}}})
        member.start().wait_log("files are intact, so it resumes", PATIENCE)
        assert ("cannot repair its damage now" in member.log_text()) == tries_repair
        wait_resumed(member)


def test_an_unreadable_mark_does_not_pass_for_absent():
    with unreliable(1, "--membership=auto") as cluster:
        (member,) = cluster.members
        member.stop()
        mark = member.data / "member/retired"
        mark.write_text("{}")
        with failing_reads([member], "/retired"):
            assert member.start().process.wait(PATIENCE) == 1
        assert mark.exists() and "check the device" in member.log_since_start()


@pytest.mark.extended
def test_a_store_that_stays_unreadable_is_repaired():
    with unreliable(3, SCRUB, *IMPATIENT) as cluster:
        member = cluster.members[0]
        fill(cluster)
        with failing_reads([member], "store.lmdb"):
            member.wait_log("repaired the store", PATIENCE)
        wait_healthy(member)


@pytest.mark.extended
@pytest.mark.parametrize(("size", "mode", "message"), [(3, "manual", LAST_RESORT), (1, "auto", LAST_RESORT), (3, "auto", '"autopilot"')])
def test_members_resume_after_they_have_stopped_waiting(size, mode, message):
    with unreliable(size, SCRUB, f"--membership={mode}", *IMPATIENT) as cluster:
        fill(cluster)
        with failing_reads(cluster.members):
            until(lambda: all(message in member.log_text().partition(WAITS)[2] for member in cluster.members), PATIENCE)
        for member in cluster.members:
            wait_healthy(member)
