"""What members with --backup-to write while they stop, crash, lose their target, or follow etcd."""

import json
import shutil
import subprocess
import time

import pytest
from kit import APUSCTL, APUSUTL, PROGRAMS, ROOT, Cluster, until
from kit.backups import Mount, backup, backup_json, control, revision_ranges, wait_archived
from kit.local_cluster import Local
from kit.snapshots import held, ours, restored


def assert_restores(url, state, folder):
    """The end of the backup has the hash in `state`, and all files are intact."""
    backup_json("restore", url, "--output", folder / "end.db", "--bump-revision=0")
    hashed = json.loads(ours("hashkv", folder / "end.db", "-w", "json"))
    assert (hashed["hash"], hashed["compactRevision"]) == state["hash"]
    assert backup_json("verify", url)[0]["problems"] == []


def test_the_stored_sample_of_format_1_restores(tmp_path):
    samples = ROOT / "Tests/Process/System/samples"
    url, expected = f"file://{samples}/backup-format-1", json.loads((samples / "backup-format-1.json").read_text())
    [verified] = backup_json("verify", url)
    assert verified["problems"] == [] and verified["hashes"] >= 2
    # This revision lies before the second snapshot, so the restore replays the log.
    backup_json("restore", url, "--output", tmp_path / "sample.db", "--to-revision", expected["revision"], "--bump-revision=0")
    with restored(APUSUTL, tmp_path / "sample.db", "apus") as cluster:
        assert json.loads(json.dumps(held(cluster))) == expected["state"]


def test_one_history_continues_through_a_stop_and_a_crash(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(("apus",), flags=[f"--backup-to={url}"]) as cluster:
        [member] = cluster.members
        wait_archived(member, url)
        cluster.ctl("put", "before", "a stop", check=True)
        member.stop()
        if "the target is too slow" not in member.log_text():
            assert revision_ranges(url) == [[(1, 2)]]
        member.start().wait_ready()
        cluster.ctl("put", "before", "a crash", check=True)
        member.kill()
        member.start().wait_ready()
        wait_archived(member, url)
        assert revision_ranges(url) == [[(1, 3)]]
        assert_restores(url, held(cluster), tmp_path)


def test_a_long_outage_of_the_target_leaves_a_gap_and_a_new_snapshot(tmp_path):
    mount = Mount(tmp_path)
    url = mount.url
    with Cluster(("apus",), flags=[f"--backup-to={url}", f"--backup-buffer-bytes={1 << 20}"]) as cluster:
        [member] = cluster.members
        wait_archived(member, url)
        mount.set_away(True)
        for _ in range(4):
            cluster.ctl("put", "large", stdin="x" * 400_000, check=True)
        until(lambda: member.metric("apus_backup_failures_total") and member.metric("apus_backup_lag_seconds"), 60, "lag")
        assert member.metric("apus_backup_buffered_bytes") <= 1 << 20
        member.wait_log("too many levels of symbolic links")
        mount.set_away(False)
        wait_archived(member, url)
        until(lambda: member.metric("apus_backup_gaps_total"), 60, "reported gap")
        assert revision_ranges(url) == [[(1, 1), (5, 5)]]
        assert backup("restore", url, "--output", tmp_path / "gap.db", "--to-revision=2").returncode == 1
        assert_restores(url, held(cluster), tmp_path)


@pytest.mark.parametrize("flag, message", [
    ("--backup-retention=-1h", "--backup-retention must not be negative"),
    ("--backup-snapshot-interval=0s", "must be at least 1s"),
    ("--backup-interval=500ms", "must be between 1s and 1h"),
    ("--backup-buffer-bytes=1", "must be at least 1048576"),
    ("--backup-to=backup", "file:///"),
])
def test_wrong_settings_are_refused_before_any_data_is_written(flag, message, tmp_path):
    done = subprocess.run([PROGRAMS["apus"], f"--backup-to=file://{tmp_path}/backup", flag], cwd=tmp_path, env={},
                          capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1 and message in done.stderr.splitlines()[-1]
    assert list(tmp_path.iterdir()) == []


def test_a_long_interval_keeps_the_times_and_ends_early_for_a_restarted_member(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(flags=[f"--backup-to={url}", "--backup-interval=1h"]) as cluster:
        control(cluster, "check")
        leader, follower = cluster.leader(), cluster.followers()[0]
        cluster.ctl("put", "key", "wanted", endpoints=[leader.endpoint], check=True)
        moment = time.time()
        until(lambda: leader.metric("apus_backup_lag_seconds") >= 3, 60, "waiting entry")
        cluster.ctl("put", "key", "mistake", check=True)
        assert revision_ranges(url) == [[(1, 1)]]
        follower.kill()
        follower.start().wait_ready()
        until(lambda: revision_ranges(url) == [[(1, 3)]], 60, "segment")
    done = backup("restore", url, "--output", tmp_path / "out.db", f"--to-time=@{moment:.3f}")
    # An overloaded machine may be unable to prove the time.
    assert "Restored revision 2 " in done.stdout or "archived without their times" in done.stderr, done.stderr


def test_a_follower_writes_while_etcd_leads(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(("apus", "etcd35", "etcd35")) as cluster:
        member = cluster.members[0]
        member.stop()
        cluster.leader()
        member.flags = [f"--backup-to={url}"]
        member.start().wait_ready()
        cluster.ctl("put", "first", "value", check=True)
        wait_archived(member, url)
        lease = cluster.ctl("lease", "grant", "3600", check=True).stdout.split()[1]
        cluster.ctl("put", "leased", "value", "--lease", lease, check=True)
        cluster.ctl("compact", "3", "--physical", check=True)
        cluster.ctl("put", "last", "value", endpoints=[member.endpoint], check=True)
        wait_archived(member, url)
        assert cluster.leader() is not member and member.metric("apus_backup_writer") == 1
        assert_restores(url, held(cluster), tmp_path)


def test_a_member_that_caught_up_by_snapshot_continues_the_history(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(flags=[f"--backup-to={url}", "--snapshot-count=10", "--snapshot-catchup-entries=5"]) as cluster:
        leader, late = cluster.leader(), cluster.followers()[0]
        wait_archived(leader, url)
        late.kill()
        for number in range(80):
            cluster.ctl("put", f"key{number}", "value", endpoints=[leader.endpoint], check=True)
        leader.wait_snapshot(50)
        late.start().wait_ready()
        late.wait_log("applied snapshot")
        cluster.ctl("put", "after", "the snapshot", check=True)
        late.wait_log("found this cluster's history", timeout=60)
        cluster.ctl("move-leader", f"{late.status()['header']['member_id']:x}", endpoints=[leader.endpoint], check=True)
        leader.kill()
        cluster.ctl("put", "last", "value", endpoints=[late.endpoint], check=True)
        wait_archived(late, url)
        assert revision_ranges(url) == [[(1, 83)]]


@pytest.mark.parametrize("restarts", [False, True])
def test_a_leader_that_has_missed_entries_lets_a_follower_archive_them(restarts, tmp_path):
    mount = Mount(tmp_path)
    with Cluster(flags=[f"--backup-to={mount.url}", "--snapshot-count=10", "--snapshot-catchup-entries=5"]) as cluster:
        leader, late = cluster.leader(), cluster.followers()[0]
        wait_archived(leader, mount.url)
        late.kill()
        mount.set_away(True)
        for number in range(80):
            cluster.ctl("put", f"key{number}", "value", endpoints=[leader.endpoint], check=True)
        leader.wait_snapshot(50)
        late.start().wait_ready()
        late.wait_log("applied snapshot")
        if restarts:
            late.stop()
            late.start().wait_ready()
        cluster.move_leader(late)
        leader.kill()
        cluster.ctl("put", "last", "value", endpoints=[late.endpoint], check=True)
        mount.set_away(False)
        wait_archived(late, mount.url)
        assert revision_ranges(mount.url) == [[(1, 82)]]
        assert backup_json("verify", mount.url)[0]["problems"] == []


@pytest.fixture
def waiting(tmp_path):
    """A cluster whose leader has lost entries from its buffer, and waits for a member that cannot archive them."""
    for name in "ab":
        (tmp_path / name).mkdir()
    mount, broken = Mount(tmp_path / "a"), Mount(tmp_path / "b")
    cluster = Cluster(("apus",) * 2, flags=["--election-timeout=500", "--heartbeat-interval=50"])
    leader, holder = cluster.members
    leader.flags = [f"--backup-to={mount.url}", "--backup-buffer-bytes=1048576"]
    with cluster:
        broken.set_away(True)
        holder.stop()
        holder.flags = [f"--backup-to={broken.url}"]
        holder.start().wait_ready()
        if cluster.leader() is not leader:
            cluster.move_leader(leader)
        wait_archived(leader, mount.url)
        mount.set_away(True)
        for _ in range(20):
            cluster.ctl("put", "key", "v" * 100_000, endpoints=[leader.endpoint], check=True)
        mount.set_away(False)
        leader.wait_log("waits for another")
        yield cluster, mount.url


def test_a_snapshot_ends_the_wait_for_a_member_that_cannot_archive(waiting):
    cluster, url = waiting
    assert "lacks some entries" in control(cluster, "snapshot")
    assert revision_ranges(url)[0][-1][1] == 21


def test_a_snapshot_fails_with_the_other_members_error_if_the_waiting_one_dies(waiting):
    cluster, _ = waiting
    command = [APUSCTL, "--endpoints", cluster.endpoints[0], "--command-timeout=60s", "backup", "snapshot", "--timeout=90s"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, env={}) as process:
        assert "lacks some entries" in process.stderr.readline()
        cluster.members[0].kill()
        error = process.stderr.read()
    assert process.returncode == 1 and "symbolic links" in error and "timed out" not in error, error


def test_the_history_continues_while_the_autopilot_replaces_a_member(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(flags=[f"--backup-to={url}", "--membership=auto"]) as cluster:
        leader, lost = cluster.leader(), cluster.followers()[0]
        wait_archived(leader, url)
        lost.kill()
        shutil.rmtree(lost.data)
        lost.start()
        until(lambda: leader.metric('apus_autopilot_changes_total{change="promote"'), 120, "promotion", despite=AssertionError)
        cluster.ctl("put", "key", "value", endpoints=[leader.endpoint], check=True)
        wait_archived(leader, url)
        assert revision_ranges(url) == [[(1, 2)]]


def test_retention_deletes_old_files_and_keeps_the_rest_restorable(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(("apus",), flags=[f"--backup-to={url}", "--backup-retention=3s", "--backup-snapshot-interval=1s"]) as cluster:
        [member] = cluster.members
        wait_archived(member, url)
        [first] = tmp_path.rglob("*.db.zst")
        foreign = first.with_name("my copy.db.zst")
        foreign.write_text("precious")
        until(lambda: cluster.ctl("put", "key", "value", check=True) and not first.exists(), 60, "deletion")
        last_write = time.monotonic()
        cluster.ctl("put", "key", "last", check=True)
        wait_archived(member, url)
        state = held(cluster)
    [[(oldest, newest)]] = revision_ranges(url)
    assert 1 < oldest and foreign.exists()
    # On a slow machine, the retention may have passed the last write too.
    assert oldest < newest or time.monotonic() - last_write >= 3
    assert_restores(url, state, tmp_path)


def test_cluster_conf_turns_the_backup_on(tmp_path):
    url = f"file://{tmp_path}/backup"
    local = Local(members=1, extra=f"defaults:\n  backup-to: {url}\n  backup-retention: 24h")
    try:
        local.start()
        until(lambda: revision_ranges(url) == [[(1, 1)]], 60, "backup", despite=AssertionError)
    finally:
        local.close()
