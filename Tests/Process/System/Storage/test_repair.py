"""A damaged member finds its damage and repairs it from the others."""

import json
import signal
import time
import urllib.request

import pytest
from kit import Cluster, until
from kit.damaged_members import LONG, PATIENCE, RESTARTING, SHORT, encoded, flip_in_wal, get, request, stand_in
from kit.store_files import damage as change_with_checksums
from kit.store_files import flip_beyond_mending
from Sweep.recording import check_syncs, record_file_calls

OFTEN = ["--scrub-interval=300ms", "--hash-check-interval=300ms"]


def fill(cluster):
    """Returns when every member's store file has the keys."""
    for key, value in (("short", SHORT), ("long", LONG), ("other", "precious")):
        cluster.ctl("put", key, value, check=True)
    for member in cluster.members:
        until(lambda member=member: b"precious" in member.store_tree.read_bytes(), PATIENCE)


def ids(cluster):
    return {name: each["ID"] for name, each in cluster.listed().items()}


def wait_repaired(member, count=1):
    until(lambda: member.metric("apus_repairs_total") == count and request(member, "/readyz")[0] == 200,
          PATIENCE, what="repair", despite=RESTARTING)
    assert [get(member, key) for key in ("short", "long", "other")] == [SHORT, LONG, "precious"]
    assert member.metric("apus_(?:store_damaged|wal_damaged|repair_blocked|repair_in_progress)") == 0


def test_the_scrubber_finds_a_value_and_the_leader_repairs_it_under_its_own_id():
    with Cluster(flags=OFTEN) as cluster:
        fill(cluster)
        before, leader = ids(cluster), cluster.leader()
        flip_beyond_mending(leader, SHORT)
        leader.wait_log("repaired the store", PATIENCE)
        wait_repaired(leader)
        assert ids(cluster) == before
        assert b"rhort-secret" in b"".join(each.read_bytes() for each in (leader.store_tree.parent / "damaged").iterdir())
        until(lambda: leader.metric("apus_scrub_last_completed") and leader.metric("apus_hash_check_last"), PATIENCE)
        assert not any("is damaged" in each.log_text() for each in cluster.members if each is not leader)


def test_a_repair_keeps_acknowledged_writes_and_attempts_are_limited():
    with Cluster(flags=["--repair-attempts=1"]) as cluster:
        fill(cluster)
        leader = cluster.leader()
        damaged, behind = cluster.followers()
        behind.stop()
        cluster.ctl("put", "late", "acknowledged", endpoints=[leader.endpoint], check=True)
        damaged.kill()
        leader.kill()
        # The only donor lacks the write, so it survives only in the damaged member's WAL. The store has also
        # lost its list of members.
        damaged.store_tree.write_bytes(bytes(8192))
        behind.start()
        wait_repaired(damaged.start())
        assert get(damaged, "late") == get(behind, "late") == "acknowledged"

        damaged.kill()
        damaged.store_tree.write_bytes(bytes(8192))
        damaged.start().wait_log("has used up its --repair-attempts", PATIENCE)
        assert damaged.metric("apus_repair_blocked") == damaged.metric("apus_repairs_total") == 1
        assert damaged.stop() == -signal.SIGTERM


def test_a_repair_keeps_etcds_database_if_the_donor_is_behind():
    with Cluster(flags=["--compatible-with=auto"]) as cluster:
        damaged, behind, third = cluster.members
        database = damaged.data / "member/snap/db"
        until(database.exists, PATIENCE)
        # A donor must have reached the last export, so further exports are made to fail.
        until(lambda: database.with_suffix(".tmp.export").mkdir() or True, PATIENCE, despite=FileExistsError)
        fill(cluster)
        behind.stop()
        until(lambda: cluster.ctl("put", "late", "value", endpoints=[damaged.endpoint]).returncode == 0, PATIENCE)
        damaged.kill()
        third.kill()
        # From an intact export, the member would rebuild its store without a donor.
        exported = database.read_bytes()[:-1] + b"x"
        database.write_bytes(exported)
        damaged.store_tree.write_bytes(bytes(8192))
        behind.start()
        wait_repaired(damaged.start())
        assert (damaged.store_tree.parent / "damaged/db").read_bytes() == exported


def test_a_member_that_has_diverged_is_outvoted_and_writes_continue():
    with Cluster(flags=["--hash-check-interval=300ms"]) as cluster:
        fill(cluster)
        member = cluster.followers()[0]
        member.stop()
        change_with_checksums(member)
        trace = record_file_calls(member)
        member.start().wait_log("this member's data differs from the majority's", PATIENCE)
        others = [each.endpoint for each in cluster.members if each is not member]
        cluster.ctl("put", "meanwhile", "written", endpoints=others, check=True)
        wait_repaired(member)
        assert cluster.ctl("alarm", "list", check=True).stdout == ""
        member.kill()
        check_syncs(trace)


def test_a_member_with_a_damaged_wal_rejoins():
    with Cluster(flags=["--membership=auto", *OFTEN]) as cluster:
        fill(cluster)
        before, member = ids(cluster), cluster.followers()[0]
        flip_in_wal(member, SHORT)
        member.wait_log("gives up its ID", PATIENCE)
        wait_repaired(member)
        assert ids(cluster)[member.name] != before[member.name]


def test_a_wal_that_is_damaged_at_the_start_leads_to_a_rejoin():
    with Cluster(flags=["--membership=auto"]) as cluster:
        fill(cluster)
        member = cluster.followers()[0]
        member.stop()
        flip_in_wal(member, SHORT)
        wait_repaired(member.start())


def test_a_damaged_wal_is_only_reported_in_manual_mode():
    with Cluster(flags=OFTEN) as cluster:
        fill(cluster)
        member = cluster.leader()
        flip_in_wal(member, SHORT)
        member.wait_log("the member needs a new ID", PATIENCE)
        assert member.metric("apus_wal_damaged") == member.metric("apus_repair_blocked") == 1
        until(lambda: cluster.leader() is not member, PATIENCE)
        assert get(member, "short") == SHORT


def test_a_member_stays_while_the_quorum_needs_it():
    with Cluster(flags=OFTEN) as cluster:
        fill(cluster)
        leader = cluster.leader()
        damaged, away = cluster.followers()
        away.stop()
        flip_beyond_mending(damaged, SHORT)
        damaged.wait_log("would have no quorum", PATIENCE)
        cluster.ctl("put", "meanwhile", "written", endpoints=[leader.endpoint], check=True)
        away.start()
        wait_repaired(damaged)


def test_two_damaged_members_are_repaired_one_after_the_other():
    with Cluster(flags=OFTEN) as cluster:
        fill(cluster)
        for member in cluster.members[:2]:
            flip_beyond_mending(member, SHORT)
        for member in cluster.members[:2]:
            wait_repaired(member)


def test_a_member_announces_its_departure_and_waits_for_one_that_is_leaving():
    """The only donor asks back before it answers, so it sees the member in the middle of each poll."""
    cluster = Cluster(("apus", "apus", "etcd35"))
    damaged, donor, _ = cluster.members
    damaged.flags = ["--scrub-interval=300ms"]
    with cluster:
        cluster.ctl("put", "short", SHORT, check=True)
        until(lambda: SHORT.encode() in damaged.store_tree.read_bytes(), PATIENCE)
        heard, told = [], {"id": ids(cluster)[donor.name], "canDonate": True, "wantsRepair": False, "isLeaving": True}

        def answer(question):
            body = json.dumps(question | {"member": told["id"]}).encode()
            asked = urllib.request.Request(f"{damaged.peer_url}/repair/condition", body, method="GET")
            with urllib.request.urlopen(asked, timeout=10) as page:
                condition = json.load(page)
            heard.append(condition)
            return 200, condition | told

        with stand_in(donor, "/repair/condition", answer):
            flip_beyond_mending(damaged, SHORT)
            damaged.wait_log("is repaired first", PATIENCE)
            heard.clear()
            until(lambda: len(heard) >= 2, PATIENCE)
            assert all(each["wantsRepair"] and not each["isLeaving"] for each in heard)
            told["isLeaving"] = False
            until(lambda: heard[-1]["isLeaving"], PATIENCE)
        donor.start()
        damaged.wait_log("repaired the store", PATIENCE)


def test_a_large_store_without_its_value_files_is_fetched_in_pieces():
    with Cluster() as cluster:
        for number in range(20):
            cluster.ctl("put", f"large{number}", stdin=f"{number:02}" * 500_000, check=True)
        fill(cluster)
        member = cluster.followers()[0]
        member.stop()
        for path in member.store_tree.parent.glob("values-*"):
            path.unlink()
        wait_repaired(member.start())
        assert get(member, "large19") == "19" * 500_000


def test_without_a_majority_nobody_is_repaired_or_copied():
    with Cluster(flags=["--hash-check-interval=300ms"]) as cluster:
        fill(cluster)
        intact, diverged, damaged = cluster.members
        damaged.stop()
        diverged.stop()
        change_with_checksums(diverged)
        damaged.store_tree.write_bytes(bytes(8192))
        diverged.start()
        intact.wait_log("no majority shows which is right", PATIENCE)
        damaged.start().wait_log("the other members' hashes differ", PATIENCE)
        assert intact.metric("apus_hash_mismatch") == 1
        assert not any("repairing the store" in each.log_text() for each in cluster.members)


def test_divergence_is_remembered_across_a_restart():
    with Cluster(flags=["--hash-check-interval=300ms", "--repair-attempts=1"]) as cluster:
        fill(cluster)
        member = cluster.followers()[0]
        for outcome in ("repaired the store", "has used up its --repair-attempts"):
            until(lambda: request(member, "/readyz")[0] == 200, PATIENCE, despite=RESTARTING)
            member.stop()
            change_with_checksums(member)
            member.start().wait_log(outcome, PATIENCE)
        member.kill()
        member.start().wait_log("has used up its --repair-attempts", PATIENCE)
        assert "ready to serve client requests" not in member.log_since_start()
        assert get(member, "other") == 503


def test_etcd_abstains_and_counts_for_the_quorum():
    with Cluster(("apus", "apus", "etcd35")) as cluster:
        damaged, donor, _ = cluster.members
        for member in (damaged, donor):
            member.stop()
            member.flags = OFTEN
            member.start().wait_ready()
        for key, value in (("short", SHORT), ("long", LONG), ("other", "precious")):
            cluster.ctl("put", key, value, check=True)
        until(lambda: b"precious" in damaged.store_tree.read_bytes(), PATIENCE)
        flip_beyond_mending(damaged, SHORT)
        wait_repaired(damaged)


def test_no_false_alarm_during_writes_compactions_and_defragmentations():
    with Cluster(flags=["--scrub-interval=10ms", "--hash-check-interval=10ms", "--snapshot-count=50"]) as cluster:
        for number in range(600):
            value = "v" * (100_000 if number % 3 == 0 else number)
            request(cluster.members[number % 3], "/v3/kv/put", {"key": encoded(f"k{number % 70}"), "value": encoded(value)})
            if number % 100 == 99:
                cluster.ctl("compact", str(number - 20), check=True)
                cluster.ctl("defrag", "--command-timeout=60s", timeout=90, check=True)
        for member in cluster.members:
            until(lambda member=member: member.metric("apus_hash_check_last"), PATIENCE)
            log = member.log_text()
            assert "finished scrubbing" in log
            assert not any(text in log for text in ("damage", "differs", "scrubber cannot"))


@pytest.mark.parametrize("etcd", ["etcd34", "etcd35"])
def test_stores_of_different_origins_have_equal_hashes(etcd):
    """One was taken over from etcd, which drops the tombstone at a compaction's revision. One has not finished
    that compaction, and one came as a snapshot."""
    with Cluster((etcd, "apus", "apus")) as cluster:
        former, slow, repaired = cluster.members
        slow.stop()
        slow.flags = ["--compaction-batch-limit=1", "--compaction-sleep-interval=1h"]
        slow.start().wait_ready()
        for key, value in (("short", SHORT), ("long", LONG), ("other", "precious"), *[("gone", "soon")] * 5):
            cluster.ctl("put", key, value, check=True)
        revision = json.loads(cluster.ctl("del", "gone", "-w", "json", check=True).stdout)["header"]["revision"]
        cluster.ctl("compact", "--physical", str(revision), endpoints=[former.endpoint], check=True)
        former.stop()
        former.kind, former.flags = "apus", ["--hash-check-interval=300ms"]
        former.start().wait_ready()
        repaired.stop()
        repaired.store_tree.write_bytes(bytes(8192))
        wait_repaired(repaired.start())
        for value in ("", "again"):
            if value:
                cluster.ctl("put", "gone", value, check=True)
            began = time.time()
            repaired.stop()
            repaired.flags = former.flags
            repaired.start()
            until(lambda began=began: repaired.metric("apus_hash_check_last") >= began - 1, PATIENCE, despite=RESTARTING)
            assert not any("differ" in each.log_since_start() for each in cluster.members)
        assert "finished scheduled compaction" not in slow.log_since_start()
