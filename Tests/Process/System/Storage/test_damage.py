"""Damage to a member's store is detected and contained: nothing wrong is served, and no process dies."""

import http.client
import json
import os
import urllib.error
import urllib.request

import pytest
from kit import Cluster, until
from kit.damaged_members import LONG, SHORT, apusutl, encoded, get, request
from kit.store_files import flip, has_checksums, key_table, remove_checksums
from Sweep.recording import check_syncs, record_file_calls


def stop_with_keys(cluster):
    member = cluster.members[0]
    lease = cluster.ctl("lease", "grant", "3600", check=True).stdout.split()[1]
    for key, value in (("short", SHORT), ("long", LONG), ("other", "intact")):
        cluster.ctl("put", key, value, "--lease", lease, check=True)
    member.stop()
    return member


def wait_for_standby(member):
    until(lambda: "in standby" in member.log_since_start(), what="the standby")
    status, text = request(member, "/health")
    assert status == 503 and "STORE DAMAGED" in text
    assert "\napus_store_damaged 1\n" in request(member, "/metrics")[1]
    assert get(member, "other") == 503
    assert member.process.poll() is None


def test_a_damaged_value_fails_only_what_needs_it_and_is_compacted_away():
    with Cluster(("apus",), flags=["--feature-gates=InitialCorruptCheck=true"]) as cluster:
        member = stop_with_keys(cluster)
        flip(member, SHORT)
        flip(member, "long-secret")
        member.start().wait_log("ready to serve client requests")
        assert [get(member, key) for key in ("short", "long", "other")] == [503, 503, "intact"]
        assert request(member, "/v3/kv/range", {"key": "AA==", "range_end": "AA=="})[0] == 503
        compare = {"compare": [{"key": encoded("long"), "target": "VALUE", "value": ""}]}
        assert request(member, "/v3/kv/txn", compare)[0] == 503
        until(lambda: member.metric("apus_store_damaged_values") == 2)
        assert (request(member, "/health")[0], request(member, "/readyz")[0]) == (503, 200)
        assert "values-00000001.packed is damaged" in member.log_since_start()

        watch = json.dumps({"create_request": {"key": encoded("long"), "start_revision": 1}}).encode()
        with urllib.request.urlopen(member.client_url + "/v3/watch", watch, timeout=10) as stream:
            created, canceled = (json.loads(stream.readline())["result"] for _ in range(2))
        assert created["created"] and canceled["canceled"] and "events" not in canceled
        assert "damaged" in canceled["cancel_reason"]

        # The write is applied as on every member; only its response cannot be made.
        put = {"key": encoded("short"), "value": encoded("new"), "prev_kv": True}
        assert request(member, "/v3/kv/put", put)[0] == 503
        assert get(member, "short") == "new"
        cluster.ctl("del", "long", check=True)
        cluster.ctl("compact", "--physical", str(member.status()["header"]["revision"]), check=True)
        until(lambda: request(member, "/health")[0] == 200, what="health after the compaction")


def test_an_entry_that_depends_on_a_damaged_value_is_not_applied():
    with Cluster(("apus",)) as cluster:
        member = stop_with_keys(cluster)
        flip(member, "long-secret")
        member.start().wait_log("ready to serve client requests")
        txn = 'value("long") = "other"\n\nput result yes\n\nput result no\n\n'
        assert cluster.ctl("txn", stdin=txn).returncode != 0
        wait_for_standby(member)
        member.stop()
        with key_table(member) as (transaction, table):
            assert not any(b"result" in value for _, value in transaction.cursor(table))


def remove_a_record(member):
    with key_table(member) as (transaction, table):
        transaction.delete(next(iter(transaction.cursor(table)))[0], db=table)


def raise_the_page_count(member):
    with open(member.store_tree, "r+b") as file:
        for meta in (0, 4096):
            os.pwrite(file.fileno(), b"\x40", meta + 143)


@pytest.mark.parametrize("damage", [lambda member: flip(member, "other"), remove_a_record, raise_the_page_count],
                         ids=["key", "missing record", "page count"])
def test_other_damage_at_the_start_leads_to_the_standby(damage):
    with Cluster(("apus",)) as cluster:
        member = stop_with_keys(cluster)
        damage(member)
        wait_for_standby(member.start())
        assert f"{member.store_tree} is damaged" in member.log_since_start()


def test_a_file_that_is_cut_under_a_running_member_is_no_bus_error():
    with Cluster(("apus",)) as cluster:
        member = stop_with_keys(cluster)
        member.start().wait_ready()
        os.truncate(member.store_tree, 0)
        cluster.ctl("--command-timeout=1s", "get", "short")
        wait_for_standby(member)


def test_a_watch_does_not_skip_a_record_that_has_vanished_from_its_page():
    with Cluster(("apus",)) as cluster:
        member = cluster.members[0]
        cluster.ctl("txn", stdin="\nput first 1\nput vanishing 2\n\n\n", check=True)
        member.stop()
        member.start().wait_ready()
        content = member.store_tree.read_bytes()
        # Bytes 12 and 13 of an LMDB page say where its list of records ends.
        at = content.index(b"vanishing") // 4096 * 4096 + 12
        with open(member.store_tree, "r+b") as file:
            os.pwrite(file.fileno(), bytes([content[at] - 2]), at)
        watch = {"create_request": {"key": "AA==", "range_end": "AA==", "start_revision": 1}}
        with pytest.raises((OSError, http.client.HTTPException)):
            request(member, "/v3/watch", watch)
        wait_for_standby(member)
        assert "a record of the revisions 1 to 2 is missing" in member.log_since_start()


def test_a_leader_that_cannot_make_a_snapshot_hands_over():
    flags = ["--snapshot-count=10", "--experimental-snapshot-catchup-entries=1", "--repair-attempts=0"]
    with Cluster(("apus",) * 3, flags=flags) as cluster:
        leader, away = cluster.leader(), cluster.followers()[0]
        cluster.ctl("put", "long", LONG, check=True)
        away.stop()
        saved = leader.log_text().count("saved snapshot")
        until(lambda: request(leader, "/v3/kv/put", {"key": encoded("counter")})
              and leader.log_text().count("saved snapshot") >= saved + 3, timeout=30)
        flip(leader, "long-secret")
        away.start().wait_log("applied snapshot", timeout=40)
        assert get(away, "long") == LONG
        assert "damaged data" in leader.log_text()
        until(lambda: request(leader, "/readyz")[0] == 503, what="unreadiness beside an intact member")


def test_a_store_without_checksums_gets_them_at_the_start():
    with Cluster(("apus",)) as cluster:
        member = stop_with_keys(cluster)
        remove_checksums(member)
        trace = record_file_calls(member)
        member.start().wait_ready()
        assert [get(member, key) for key in ("short", "long")] == [SHORT, LONG]
        member.stop()
        assert has_checksums(member)
        check_syncs(trace)


def test_salvage_and_dump_go_on_past_damage(tmp_path):
    with Cluster(("apus",), flags=["--backend-batch-interval=1h"]) as cluster:
        cluster.ctl("put", "long", "outdated", check=True)
        member = stop_with_keys(cluster)
        member.start().wait_ready()
        cluster.ctl("put", "only-in-the-wal", "late", check=True)
        member.kill()
        flip(member, "long-secret")

        dump = apusutl("dump", "store", member.data, "--table", "key")
        assert dump.returncode == 1 and 'lost: the value of "long"' in dump.stderr
        assert '"intact"' in dump.stdout and "only-in-the-wal" not in dump.stdout

        salvage = apusutl("salvage", tmp_path / "saved.db", "--data-dir", member.data)
        assert salvage.returncode == 0 and 'lost: the value of "long"' in salvage.stdout, salvage
        assert [each.name for each in tmp_path.iterdir()] == ["saved.db"]
        member.data.rename(tmp_path / "damaged")
        restore = apusutl("snapshot", "restore", tmp_path / "saved.db", "--data-dir", member.data,
                          "--name", member.name, "--initial-cluster", f"{member.name}={member.peer_url}",
                          "--initial-advertise-peer-urls", member.peer_url)
        assert restore.returncode == 0, restore
        member.start().wait_ready()
        assert cluster.ctl("get", "", "--from-key", check=True).stdout.split() == [
            "only-in-the-wal", "late", "other", "intact", "short", SHORT]
