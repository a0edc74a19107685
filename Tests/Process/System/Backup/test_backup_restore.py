"""apusutl backup list, verify, restore and log, on the backup of a real cluster."""

import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import types

import pytest
from kit import APUSUTL, ETCDUTL, Cluster, example_hosts, local_cluster, until
from kit.backups import backup, backup_json, histories, wait_archived
from kit.load import bench
from kit.local_cluster import Local, apusctl
from kit.snapshots import held, ours, restored

MANY = 120
BILLION = 10**9


def revision(cluster):
    return cluster.members[0].status()["header"]["revision"]


def transaction(cluster, puts):
    lines = "".join(f"put {key} {value}\n" for key, value in puts)
    cluster.ctl("txn", stdin=f"\n{lines}\n\n", check=True)


@pytest.fixture(scope="module")
def story(tmp_path_factory):
    """The backup of a cluster in which `ann` deleted a prefix, and what the cluster held before and afterwards."""
    folder = tmp_path_factory.mktemp("backup")
    url = f"file://{folder}"
    with Cluster(("apus",), flags=[f"--backup-to={url}"]) as cluster:
        member = cluster.members[0]
        ctl = lambda *words: cluster.ctl(*words, check=True).stdout
        wait_archived(member, url)
        transaction(cluster, [(f"app/{number:03}", number) for number in range(MANY)])
        ctl("put", "app/000", "changed")
        ctl("compact", "3")
        ctl("role", "add", "writer")
        ctl("role", "grant-permission", "writer", "readwrite", "app/", "--prefix")
        for user, role in (("root", "root"), ("ann", "writer")):
            ctl("user", "add", f"{user}:secret")
            ctl("user", "grant-role", user, role)
        lease = ctl("lease", "grant", "3600").split()[1]
        ctl("put", "leased", "value", "--lease", lease)
        before = types.SimpleNamespace(state=held(cluster), point=wait_archived(member, url))
        ctl("auth", "enable")
        assert cluster.ctl("--user=ann:secret", "put", "forbidden", "value").returncode != 0
        ctl("--user=ann:secret", "del", "app/", "--prefix")
        ctl("--user=root:secret", "auth", "disable")
        wait_archived(member, url)
        ctl("lease", "revoke", lease)
        ctl("compact", str(revision(cluster)))
        ctl("put", "last", "value")
        after = types.SimpleNamespace(state=held(cluster), point=wait_archived(member, url))
    return types.SimpleNamespace(folder=folder, url=url, before=before, after=after, lease=lease)


@pytest.mark.parametrize("tool, kind", [(APUSUTL, "apus"), (ETCDUTL, "etcd35")], ids=["apus", "etcd35"])
def test_a_revision_is_restored_with_leases_users_and_the_clusters_hash(story, tool, kind, tmp_path):
    file = tmp_path / "before.db"
    # The last moment of this revision has authentication enabled, so the test restores by time.
    [result] = backup_json("restore", story.url, "--output", file, "--to-time", story.before.point["time"], "--bump-revision=0")
    assert result["revision"] == story.before.point["revision"]
    assert os.listdir(tmp_path) == ["before.db"]
    with restored(tool, file, kind) as cluster:
        state = held(cluster)
    assert state == story.before.state


def restore_member(url, member, *flags):
    done = backup("restore", url, "--data-dir", member.data, "--name", member.name, "--initial-cluster", member.cluster.initial_cluster,
                  "--initial-advertise-peer-urls", member.peer_url, *flags)
    assert done.returncode == 0 and "replaying the log" in done.stderr, done.stderr
    assert os.listdir(member.data) == ["member"]
    return done.stdout


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_a_data_directory_is_restored_in_one_command(story, kind):
    cluster = Cluster((kind,))
    [member] = cluster.members
    restore_member(story.url, member, "--bump-revision=0", *([] if kind == "apus" else ["--for-etcd"]))
    assert member.store_tree.exists() == (kind == "apus") != (member.data / "member/snap/db").exists()
    with cluster:
        assert held(cluster) == story.after.state


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_a_restored_file_has_a_raised_revision(story, kind, tmp_path):
    file, point = tmp_path / "restored.db", story.after.point["revision"]
    assert backup_json("restore", story.url, "--output", file)[0]["bumpRevision"] == BILLION
    # Scripts may raise it once more.
    with restored(APUSUTL, file, kind, "--bump-revision=1000", "--mark-compacted") as cluster:
        assert revision(cluster) == point + BILLION + 1000
        assert cluster.ctl("get", "", "--prefix").stdout == "last\nvalue\n"


def test_no_restore_uses_a_revision_again(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(("apus",), flags=[f"--backup-to={url}"]) as cluster:
        [member] = cluster.members
        wait_archived(member, url)
        cluster.ctl("put", "k", "kept", check=True)
        for count in (1, 2):
            cluster.ctl("put", "k", "mistake", check=True)
            seen = wait_archived(member, url)["revision"]
            member.stop()
            shutil.rmtree(member.data)
            restore_member(url, member, "--to-revision=2")
            member.start().wait_ready()
            assert revision(cluster) == 2 + count * BILLION and cluster.ctl("get", "k").stdout == "k\nkept\n"
            assert "compacted" in cluster.ctl("watch", "k", f"--rev={seen + 1}").stderr
            until(lambda: len(histories(url)) > count, 60)


def test_a_member_that_is_restored_late_gets_no_other_revision(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(flags=[f"--backup-to={url}"]) as cluster:
        *early, late = cluster.members
        cluster.ctl("put", "k", "v", check=True)
        wait_archived(cluster.leader(), url)
        for member in cluster.members:
            member.kill()
            shutil.rmtree(member.data)
        for member in early:
            point = re.search(r"--history \S+ --to-index \d+", restore_member(url, member))[0].split()
        for member in early:
            member.start()
        until(lambda: len(histories(url)) > 1, 60)
        with pytest.raises(AssertionError, match=f"To join its members, give --bump-revision {BILLION}"):
            restore_member(url, late, *point)
        restore_member(url, late, *point, f"--bump-revision={BILLION}")
        late.start().wait_ready()
        assert late.status()["header"]["revision"] == 2 + BILLION


def test_a_store_is_restored_from_a_work_directory_on_another_file_system(story):
    cluster = Cluster(("apus",))
    restore_member(story.url, cluster.members[0], "--work-dir=/dev/shm", "--bump-revision=1000", "--mark-compacted")
    with cluster:
        assert revision(cluster) == story.after.point["revision"] + 1000


def test_a_moved_store_keeps_large_values_and_runs_only_with_its_own_wal(tmp_path):
    url, values = f"file://{tmp_path}/backup", ["a" * 50_000, "b" * 50_000]
    with Cluster(("apus",), token="etcd-cluster") as cluster:
        [member] = cluster.members
        cluster.ctl("put", "in the snapshot", values[0], check=True)
        member.stop()
        member.flags = [f"--backup-to={url}"]
        member.start().wait_ready()
        wait_archived(member, url)
        cluster.ctl("put", "in the tail", values[1], check=True)
        wait_archived(member, url)
        member.stop()
        shutil.move(member.data, tmp_path / "old")
        restore_member(url, member)
        assert sum(file.stat().st_size for file in member.store_tree.parent.glob("*.packed")) == len(values[1])

        member.flags = [f"--wal-dir={tmp_path}/old/member/wal"]
        assert member.start().process.wait(60) == 1 and "no record of the run" in member.log_since_start()
        member.kind, member.flags = "etcd35", []
        assert member.start().process.wait(60) != 0, "etcd must not serve an empty store"
        member.kind = "apus"
        member.start().wait_ready()
        assert cluster.ctl("get", "in", "--prefix", "--print-value-only").stdout.split() == values


def test_members_reach_the_same_point_or_notice(story):
    cluster, bump = Cluster(), ["--bump-revision=1000", "--mark-compacted"]
    first, second, odd = cluster.members
    try:
        printed = restore_member(story.url, first, "--to-index", story.before.point["raftIndex"], *bump)
        restore_member(story.url, second, *printed.partition("same point with:")[2].split())
        # This point differs only in that authentication is enabled.
        restore_member(story.url, odd, "--to-revision", story.before.point["revision"], *bump)
        for member in [first.start(), second.start()]:
            member.wait_ready()
        assert revision(cluster) == story.before.point["revision"] + 1000
        assert odd.start().process.wait(60) == 1 and "began with different data" in odd.log_text()
    finally:
        cluster.__exit__()


def test_the_launcher_rehearses_without_writing_to_the_backup(story, monkeypatch):
    files = sorted(story.folder.rglob("*"))
    monkeypatch.setitem(local_cluster.ENVIRONMENT, "ETCD_BACKUP_TO", story.url)
    local = Local(members=2, extra=f"defaults:\n  backup-to: {story.url}")
    try:
        assert "the backup ends at" in local.refused("--from-backup", story.url, "--to-revision=1000")
        (local.folder / "data/m2/in-the-way").mkdir(parents=True)
        assert "not empty" in local.refused("--from-backup", story.url)
        assert "was interrupted" in local.refused()
        shutil.rmtree(local.folder / "data")
        for options in (["--from-backup", story.url, "--to-revision=3"], []):
            local.start(*options)
            assert apusctl(local, "get", "app/000", "--print-value-only").stdout == "changed\n"
            assert "with --backup-to" in apusctl(local, "backup", "check").stderr
            local.process.terminate()
            assert local.process.wait(60) == 0
        assert "holds a cluster's data already" in local.refused("--from-backup", story.url)
    finally:
        local.close()
    assert sorted(story.folder.rglob("*")) == files


def test_restore_to_a_revision_and_to_the_end(story, tmp_path):
    for name, flags, expected in (("end.db", [], story.after), ("old.db", ["--to-revision", story.before.point["revision"]], story.before)):
        done = backup("restore", story.url, "--output", tmp_path / name, "--bump-revision=0", *flags)
        assert done.stdout.startswith(f"Restored revision {expected.point['revision']} ("), done.stderr
        hashed = json.loads(ours("hashkv", tmp_path / name, "-w", "json"))
        assert (hashed["hash"], hashed["compactRevision"]) == expected.state["hash"]


def test_the_log_says_who_changed_which_key(story):
    changes = backup_json("log", story.url, "--since", story.before.point["time"])
    deleted = story.before.point["revision"] + 1
    assert [(each["revision"], each["user"], each["operation"], each["key"]) for each in changes] == [
        *[(deleted, "ann", "delete", f"app/{number:03}") for number in range(MANY)],
        (deleted + 1, "", "lease-end", "leased"), (deleted + 2, "", "put", "last")]
    assert changes[-2]["lease"] == story.lease
    assert story.before.point["time"][:19] <= changes[-1]["time"].removesuffix("Z") <= story.after.point["time"][:19]
    table = [line.split()[1:] for line in backup("log", story.url, "--prefix", "app/001").stdout.splitlines()]
    assert table == [["REVISION", "USER", "OPERATION", "KEY"], ["2", "-", "put", "app/001"], [str(deleted), "ann", "delete", "app/001"]]


def test_an_intact_backup_is_listed_and_verified(story):
    listed = backup("list", story.url).stdout
    assert f"to revision {story.after.point['revision']} (" in listed
    assert "restorable from revision 1 (" in listed and "gap" not in listed
    [result] = backup_json("verify", story.url)
    assert result["problems"] == [] and result["entries"] > 10


def test_long_values_that_were_compacted_away_are_not_in_the_result(tmp_path):
    url, output = f"file://{tmp_path}/backup", tmp_path / "out.db"
    with Cluster(("apus",), flags=[f"--backup-to={url}"]) as cluster:
        member = cluster.members[0]
        wait_archived(member, url)
        # Each turn is more than the replay buffers between two commits.
        for _ in range(3):
            bench(member.endpoint, "put", "--key-space=5", "--value-size=100000", "--total=120", "--streams=4")
            cluster.ctl("compact", str(revision(cluster) - 5), check=True)
        expected = held(cluster)["hash"][0]
        wait_archived(member, url)
    backup_json("restore", url, "--output", output, "--bump-revision=0")
    assert json.loads(ours("hashkv", output, "-w", "json"))["hash"] == expected
    assert output.stat().st_size < 2_000_000


@pytest.mark.parametrize("fault", ["flipped", "truncated", "deleted"])
def test_an_unusable_file_is_reported_with_the_latest_point(story, fault, tmp_path):
    copy = shutil.copytree(story.folder, tmp_path / "copy")
    files = sorted(copy.rglob("*.log.zst"))
    file = next(each for each in files if int(each.name[:16], 16) > story.before.point["raftIndex"])
    content = file.read_bytes()
    file.unlink()
    if fault != "deleted":
        file.write_bytes(content[:-9] + (bytes([content[-9] ^ 1]) + content[-8:] if fault == "flipped" else b""))
    named = f"Raft entries {story.before.point['raftIndex'] + 1} to" if fault == "deleted" else file.name
    url, output = f"file://{copy}", tmp_path / "out.db"
    done = backup("restore", url, "--output", output)
    assert done.returncode == 1 and named in done.stderr
    assert f"--to-revision {story.before.point['revision']}" in done.stderr
    assert os.listdir(tmp_path) == ["copy"]
    backup_json("restore", url, "--output", output, "--to-revision", story.before.point["revision"])
    for command in ("verify", "log"):
        done = backup(command, url)
        assert done.returncode == 1 and named in done.stdout + done.stderr


def test_mistakes_are_explained_and_leave_no_file(story, tmp_path):
    (tmp_path / "exists.db").write_text("precious")
    new = [story.url, "--output", tmp_path / "new.db"]
    for arguments, message in [
        ([story.url, "--output", tmp_path / "exists.db"], "exists.db exists"),
        ([story.url, "--output", tmp_path / "absent/new.db"], "absent: no such file or directory"),
        ([f"file://{tmp_path}", *new[1:]], "holds no backup"),
        ([*new, "--to-revision=1000"], f"the backup ends at revision {story.after.point['revision']}"),
        ([*new, "--to-revision=0"], "at least 1"),
        ([*new, "--to-time=1w"], "the earliest point that can be reached is revision 1"),
        ([*new, "--to-time=2025-10-26 02:30"], "is ambiguous, because the clocks were set back"),
        ([*new, "--to-time=1m", "--to-revision=2"], "not both"),
        ([story.url], "give --data-dir"),
        ([story.url, "--data-dir", tmp_path], "not empty"),
        ([story.url, "--data-dir", tmp_path / "data", "--to-index=1000"], "the backup ends at"),
        ([*new, "--name=other"], "cannot be given with --output"),
        ([*new, "--as-of=1m"], "a folder keeps no versions"),
        ([*new, "--history=other"], 'has no history "other"'),
    ]:
        done = backup("restore", *arguments, environment={"TZ": "CET-1CEST,M3.5.0,M10.5.0/3"})
        assert done.returncode != 0 and message in done.stderr
    assert [(each.name, each.read_text()) for each in tmp_path.iterdir()] == [("exists.db", "precious")]


@pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")
def test_a_full_disk_is_not_taken_for_a_damaged_backup(story, tmp_path):
    script = 'mount -t tmpfs -o size=16k small "$1" && "$0" backup verify "$2" --work-dir "$1"'
    done = subprocess.run(["unshare", "--mount", "sh", "-c", script, APUSUTL, tmp_path, story.url], capture_output=True, text=True,
                          timeout=60, check=False)
    assert done.returncode == 1 and "give another --work-dir" in done.stderr and "damaged" not in done.stdout + done.stderr


@pytest.mark.parametrize("ending", [signal.SIGTERM, None], ids=["signal", "closed pipe"])
def test_an_interrupted_replay_leaves_no_copy_of_the_data(story, ending, tmp_path):
    reader, writer = os.pipe()
    # The command blocks in the middle of its replay, because its output exceeds one page.
    fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)
    process = subprocess.Popen([APUSUTL, "backup", "log", story.url, "-w", "json"], stdout=writer, env={"TMPDIR": str(tmp_path)})
    os.close(writer)
    try:
        with open(reader, "rb", buffering=0) as output:
            assert output.read(1) and os.listdir(tmp_path)
            if ending:
                process.send_signal(ending)
                assert process.wait(60) == -ending
        assert process.wait(60) != 0
    finally:
        process.kill()
    assert os.listdir(tmp_path) == []


def test_changes_of_leader_expiry_and_a_revision_larger_than_a_request(tmp_path):
    url = f"file://{tmp_path}/backup"
    flags = [f"--backup-to={url}", "--backup-snapshot-interval=2s", "--max-request-bytes=20000"]
    with Cluster(flags=flags) as cluster:
        wait_archived(cluster.leader(), url)
        hashes = {}

        def record():
            leader = cluster.leader()
            answer = cluster.ctl("endpoint", "hashkv", "-w", "json", endpoints=[leader.endpoint], check=True)
            hashed = json.loads(answer.stdout)[0]["HashKV"]
            hashes[hashed["header"]["revision"]] = hashed["hash"]

        for turn in range(3):
            transaction(cluster, [(f"big/{turn}/{number:0100}", "value") for number in range(MANY)])
            record()
            lease = cluster.ctl("lease", "grant", "2", check=True).stdout.split()[1]
            cluster.ctl("put", "leased", "value", "--lease", lease, check=True)
            record()
            leader = cluster.leader()
            leader.kill()
            cluster.leader()
            leader.start().wait_ready()
            until(lambda: cluster.ctl("get", "leased", check=True).stdout == "", 60, "expiry")
        cluster.ctl("del", "big/", "--prefix", check=True)
        record()
        leader = cluster.leader()
        wait_archived(leader, url)
        for follower in cluster.followers():
            follower.kill()
        assert cluster.ctl("put", "uncommitted", "value", "--command-timeout=3s", endpoints=[leader.endpoint]).returncode != 0
    for number, expected in hashes.items():
        backup_json("restore", url, "--output", tmp_path / f"{number}.db", "--to-revision", number, "--bump-revision=0")
        assert json.loads(ours("hashkv", tmp_path / f"{number}.db", "-w", "json"))["hash"] == expected
    changes = backup_json("log", url)
    assert [each["operation"] for each in changes if each["key"] == "leased"] == ["put", "lease-end"] * 3
    assert changes[-1]["revision"] == max(hashes)
    [result] = backup_json("verify", url)
    assert result["hashes"] > 0


def test_a_restored_cluster_has_a_history_of_its_own(story, tmp_path):
    url = f"file://{shutil.copytree(story.folder, tmp_path / 'copy')}"
    [old] = backup_json("restore", url, "--output", tmp_path / "old.db", "--to-time", story.before.point["time"])
    cluster = restored(APUSUTL, tmp_path / "old.db", "apus")
    cluster.flags = [f"--backup-to={url}"]
    with cluster:
        cluster.ctl("put", "after", "the restore", check=True)
        newest = revision(cluster)
        until(lambda: f"to revision {newest} " in backup("list", url).stdout, 60, "backup")
    done = backup("restore", url, "--output", tmp_path / "new.db")
    assert done.returncode == 1 and "has several histories" in done.stderr and old["history"] in done.stderr
    [new] = backup_json("restore", url, "--output", tmp_path / "new.db", "--to-revision", newest)
    assert new["history"] != old["history"]
    done = backup("restore", url, "--output", tmp_path / "newest.db", "--history=newest")
    assert new["history"] in done.stdout and f"passing over history {old['history']}" in done.stderr
    [end] = backup_json("restore", url, "--output", tmp_path / "end.db", "--history", old["history"])
    assert end["revision"] == story.after.point["revision"]
    assert len(backup_json("verify", url)) == 2
