"""With --compatible-with, etcd and Apus take turns on one data directory."""

import contextlib
import fcntl
import os
import shutil
import subprocess

import pytest
from kit import APUSCTL, APUSUTL, ETCDUTL, Cluster, fill_disk, poll, until
from kit.damaged_members import get
from kit.diagnosis import doctor
from kit.snapshots import run
from kit.swaps import (
    ETCDS,
    PATIENCE,
    TIMERS,
    Traffic,
    compatible,
    database,
    failing_exports,
    frozen_database,
    minor_version,
    put,
    rpc,
    swap,
    versions,
    wait_for_version,
    wait_until_open,
)


@pytest.mark.parametrize("etcd", ETCDS)
def test_a_cluster_with_users_goes_there_and_back_under_load(etcd):
    release = minor_version(etcd)
    with compatible([etcd] * 3) as cluster:
        wait_for_version(cluster.members[0], release)
        for command in ("user add root:secret", "user grant-role root root", "auth enable"):
            cluster.ctl("--command-timeout=20s", *command.split(), check=True)
        with Traffic(cluster.members, "secret") as traffic:
            for kind, members in (("apus", cluster.members), (etcd, cluster.members), ("apus", cluster.members[:2])):
                for member in members:
                    traffic.wait_for(10)
                    if member.kind == "apus":
                        wait_until_open(member, release)
                    else:
                        member.stop(PATIENCE)  # etcd 3.5.1 can lose its place in the log when it is killed.
                    swap(member, kind)
        traffic.check(cluster.members)
        assert get(cluster.members[0], "overwritten") in (400, 401)
        assert not list(cluster.folder.rglob("*.obsolete*"))


@pytest.mark.parametrize("etcd", ETCDS)
def test_etcd_replays_a_long_wal_when_exports_fail(etcd):
    release = minor_version(etcd)
    with compatible(["apus"], release, ETCD_MAX_WALS="1") as cluster:
        (member,) = cluster.members
        until(lambda: versions(member)["storage"] == f"{release}.0", PATIENCE)
        wait_until_open(member, release)
        with failing_exports(member):
            for number in range(60):
                put(member, f"key{number}", "x" * 1_400_000)
            swap(member, "apus")
            member.wait_log("failed to update etcd's database", PATIENCE)
            put(member, "last")
            member.kill()
        swap(member, etcd)
        assert (len(get(member, "key0")), get(member, "last")) == (1_400_000, "value")


@pytest.mark.parametrize("etcd", ETCDS)
def test_etcd_starts_from_a_received_snapshot(etcd):
    with compatible(["apus"] * 3, minor_version(etcd), ETCD_SNAPSHOT_CATCHUP_ENTRIES="5") as cluster:
        late, leader = cluster.followers()[0], cluster.leader()
        wait_for_version(late, minor_version(etcd))
        wait_until_open(late, minor_version(etcd))
        others = [member for member in cluster.members if member is not late]
        with failing_exports(late), Traffic([leader]) as traffic:
            late.kill()
            until(lambda: all(member.log_text().count("saved snapshot") >= 4 for member in others), PATIENCE)
            late.start().wait_log("applied snapshot", PATIENCE)
            traffic.wait_for(10)
            late.kill()
        if etcd == "etcd35":
            # 3.5.1 panics once after it has moved any received snapshot into place. 3.5.2 has corrected `NewServer`.
            late.kind = etcd
            late.start().wait_log("recovered v3 backend from snapshot", PATIENCE)
        for kind in (etcd, "apus"):
            swap(late, kind)
            traffic.check(cluster.members)


def test_the_database_alone_is_a_backup_and_an_idle_member_leaves_it_alone(tmp_path):
    with compatible(["apus"], ETCD_ETCD_DB_MAX_AGE="1s") as cluster:
        (member,) = cluster.members
        put(member, "key", "in the database")
        until(lambda: b"in the database" in database(member).read_bytes(), PATIENCE, despite=OSError)
        subprocess.run([ETCDUTL, "snapshot", "restore", shutil.copy(database(member), tmp_path), "--skip-hash-check",
                        "--data-dir", tmp_path / "restored"], capture_output=True, check=True)

        def stays_quiet():
            written = database(member).stat().st_mtime_ns
            return not poll(lambda: database(member).stat().st_mtime_ns != written, 2.5, interval=0.5)

        until(stays_quiet, PATIENCE)
        assert member.metric("apus_etcd_db_age_seconds") == 0
        assert doctor(cluster)[1]["rollback"]["seen"] == "the way back to etcd 3.5 is open on m1"

        member.environment["ETCD_COMPATIBLE_WITH"] = "off"
        swap(member, "apus")
        until(lambda: not database(member).exists(), PATIENCE)
        wait_for_version(member, "3.7")


def test_a_deleted_or_replaced_database_is_written_again():
    with compatible(["apus"]) as first, compatible(["apus"]) as second, compatible(["apus"]) as third:
        members = deleted, replaced, defragmented = first.members + second.members + third.members
        for member in members:
            until(lambda member=member: versions(member)["storage"] == "3.5.0", PATIENCE)
            put(member, "key")
        with failing_exports(deleted), failing_exports(replaced), failing_exports(defragmented):
            record = deleted.data / "member/store/etcd-db.json"
            record.unlink()
            until(record.exists, PATIENCE)
            subprocess.run([ETCDUTL, "defrag", "--data-dir", defragmented.data], capture_output=True, check=True)
            database(deleted).unlink()
            database(replaced).write_bytes(b"foreign")
            until(lambda: not any(member.metric("apus_way_back_open") for member in members), PATIENCE)
        for member in members:
            wait_until_open(member, "3.5")
        assert database(replaced).with_suffix(".obsolete").read_bytes() == b"foreign"
        replaced.wait_log("db.obsolete", PATIENCE)
        assert not list(defragmented.data.rglob("*.obsolete"))
        swap(deleted, "etcd35")
        assert get(deleted, "key") == "value"


def test_an_unreadable_database_is_set_aside():
    """`sudo etcdutl defrag` leaves a file that only root can read."""
    cluster = compatible(["apus"])
    if os.geteuid() == 0:
        cluster.prefix = [shutil.which("setpriv"), "--bounding-set=-dac_override,-dac_read_search"]
    with cluster:
        (member,) = cluster.members
        wait_until_open(member, "3.5")
        put(member, "key")
        with failing_exports(member):
            database(member).chmod(0)
            until(lambda: not member.metric("apus_way_back_open"), PATIENCE)
        wait_until_open(member, "3.5")
        assert database(member).with_suffix(".obsolete").exists()
        swap(member, "etcd35")
        assert get(member, "key") == "value"


def test_etcd_is_kept_from_outvoted_data():
    with compatible(["apus"]) as cluster:
        (member,) = cluster.members
        until(lambda: versions(member)["storage"] == "3.5.0", PATIENCE)
        member.stop()
        (member.data / "member/store/diverged").touch()
        member.start()
        until(lambda: not database(member).exists(), PATIENCE)
        member.kill()
        member.kind = "etcd35"
        assert member.start().process.wait(PATIENCE) != 0


def test_offline_commands_do_not_answer_from_the_obsolete_store_while_etcd_runs():
    with compatible(["apus"]) as cluster:
        (member,) = cluster.members
        wait_until_open(member, "3.5")
        swap(member, "etcd35")
        for words in (["check"], ["hashkv"], ["dump", "store"], ["defrag", "--data-dir"]):
            code, _, error = run(APUSUTL, *words, member.data, "--timeout", "100ms")
            assert code == 1 and "member/snap/db is in use by another process" in error, (words, error)


def test_etcd_is_kept_out_while_the_store_of_apus_is_read():
    with compatible(["apus"]) as cluster:
        (member,) = cluster.members
        wait_until_open(member, "3.5")
        for number in range(4):
            put(member, str(number) * 100_000)
        member.stop()
        # The command stops halfway, because its output does not fit into the pipe.
        with subprocess.Popen([APUSUTL, "dump", "store", member.data], stdout=subprocess.PIPE) as reading:
            assert reading.stdout.read(1)
            with database(member).open("r+b") as file, pytest.raises(BlockingIOError):
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            reading.communicate()
        assert reading.returncode == 0


@contextlib.contextmanager
def stopped_with_a_key_after_the_export():
    with compatible(["apus"]) as cluster:
        (member,) = cluster.members
        wait_until_open(member, "3.5")
        with frozen_database(member):
            put(member, "after-the-export")
            member.stop()
        yield member


@pytest.mark.parametrize("event", ["cut short", "cut short and unrecorded", "deleted"])
def test_check_says_when_etcd_cannot_start(event):
    with stopped_with_a_key_after_the_export() as member:
        code, printed, _ = run(APUSUTL, "check", member.data)
        assert code == 0 and "etcd must not start" not in printed
        if event == "deleted":
            database(member).unlink()
        else:
            os.truncate(database(member), 8192)
        if event == "cut short and unrecorded":
            (member.data / "member/store/etcd-db.json").unlink()
        code, printed, error = run(APUSUTL, "check", member.data)
        assert "etcd must not start" in printed
        assert (code, error) == ((1, f"Error: {database(member)} is damaged") if event == "cut short" else (0, ""))
        member.start().wait_ready(PATIENCE)
        wait_until_open(member, "3.5")
        swap(member, "etcd35")
        assert member.cluster.ctl("get", "after-the-export", "--print-value-only", check=True).stdout == "value\n"


def test_a_damaged_meta_page_is_not_taken_for_a_run_of_etcd():
    with stopped_with_a_key_after_the_export() as member:
        with database(member).open("r+b") as file:
            # This is the checksum of the newer meta page.
            file.seek(4096 + 72)
            file.write(bytes(8))
        assert "after-the-export" in run(APUSUTL, "dump", "store", member.data)[1]
        with member.store_tree.open("rb") as tree:
            member.start().wait_ready(PATIENCE)
            assert os.path.samestat(os.fstat(tree.fileno()), member.store_tree.stat()), "the store was replaced"


@pytest.mark.parametrize("event", ["moved", "damaged"])
def test_offline_commands_choose_the_newer_database_of_etcd_without_the_wal(event, tmp_path):
    with compatible(["apus"]) as cluster:
        (member,) = cluster.members
        wait_until_open(member, "3.5")
        swap(member, "etcd35")
        put(member, "written-by-etcd")
        member.stop()
        if event == "moved":
            shutil.move(member.data / "member/wal", tmp_path)
        else:
            with min(member.data.glob("member/wal/*.wal")).open("r+b") as segment:
                segment.seek(200)
                segment.write(b"x" * 8)
        assert "written-by-etcd" in run(APUSUTL, "dump", "store", member.data)[1]
        code, _, error = run(APUSUTL, "salvage", tmp_path / "salvaged", "--data-dir", member.data)
        assert code == 1 and "supersedes the store of Apus" in error
        advice = run(APUSUTL, "check", member.data)[1].split('"')[-2]
        assert run(APUSUTL, *advice.split(), cwd=tmp_path)[0] == 0
        assert "written-by-etcd" in run(APUSUTL, "dump", "store", tmp_path / "NEW")[1]


def test_offline_commands_do_not_choose_a_database_that_was_only_opened(tmp_path):
    with compatible(["apus"]) as cluster:
        (member,) = cluster.members
        wait_until_open(member, "3.5")
        with failing_exports(member):
            put(member, "only-in-the-store")
            assert run(ETCDUTL, "defrag", "--data-dir", member.data)[0] == 0
            assert f"in use by process {member.process.pid}" in run(APUSUTL, "dump", "store", member.data, "--timeout", "100ms")[2]
            member.stop()
        shutil.move(member.data / "member/wal", tmp_path)
        assert "only-in-the-store" in run(APUSUTL, "dump", "store", member.data)[1]
        os.truncate(member.data / "member/store/store.lmdb", 8192)
        assert "member/store: DAMAGED" in run(APUSUTL, "check", member.data)[1]


def test_a_store_is_kept_if_etcd_has_run_on_an_older_wal(tmp_path):
    with compatible(["apus"]) as cluster:
        (member,) = cluster.members
        wait_until_open(member, "3.5")
        with failing_exports(member):
            member.stop()
            older = shutil.copytree(member.data / "member/wal", tmp_path / "wal")
            swap(member, "apus")
            put(member, "only-in-the-store")
            member.stop()
        shutil.copytree(older, member.data / "member/wal", dirs_exist_ok=True)
        for kind in ("etcd35", "apus"):
            swap(member, kind)
            put(member, kind)
            member.stop()
        assert b"only-in-the-store" in (member.data / "member/store.obsolete/store.lmdb").read_bytes()


def test_a_full_disk_closes_the_way_back_until_there_is_space(disk):
    cluster = compatible(["apus"])
    (member,) = cluster.members
    member.data = disk / "data"
    with cluster:
        wait_until_open(member, "3.5")
        put(member, "before")
        fill_disk(disk)
        member.wait_log("removed etcd's database", PATIENCE)
        assert not database(member).exists() and get(member, "before") == "value"
        until(lambda: member.metric("apus_way_back_open") == 0, PATIENCE)
        assert doctor(cluster)[1]["rollback"]["state"] == "warning"
        (disk / "ballast").unlink()
        wait_until_open(member, "3.5")
        swap(member, "etcd35")
        assert get(member, "before") == "value"


def downgrade(cluster, *arguments):
    return subprocess.run([APUSCTL, "--endpoints", cluster.endpoints[0], "--command-timeout=20s", "downgrade", *arguments],
                          capture_output=True, check=False).returncode == 0


@pytest.mark.parametrize("etcd", [kind for kind in ETCDS if minor_version(kind) != "3.7"])
def test_a_downgrade_brings_an_older_etcd_back_without_an_outage(api, etcd):
    release = minor_version(etcd)
    with Cluster(flags=[*TIMERS, "--election-timeout=2000"]) as cluster:
        wait_for_version(cluster.members[0], "3.7")
        with Traffic(cluster.members) as traffic:
            # Only members that hold the version can complete one step and begin the next.
            for member in cluster.members if release == "3.5" else []:
                member.environment["ETCD_COMPATIBLE_WITH"] = "auto"
                swap(member, "apus")
            for step in sorted({"3.6", release}, reverse=True):
                until(lambda: downgrade(cluster, "enable", step) or versions(cluster.members[0])["etcdcluster"] == f"{step}.0",
                      PATIENCE, interval=0.5)
                until(lambda: all(versions(member)["storage"] == f"{step}.0" for member in cluster.members), PATIENCE)
            if release == "3.5":  # It would exit if it were sent the entry that once set the version to 3.7.
                # As in a cluster of etcd, the older release cannot join while a downgrade is enabled.
                until(lambda: not rpc(cluster.members[0], "Maintenance.Status", api.rpc.StatusRequest()).downgradeInfo.enabled, PATIENCE)
                cluster.add(etcd, "new", timeout=PATIENCE).wait_ready(PATIENCE)
            for member in cluster.members[:3]:
                swap(member, etcd)
                traffic.wait_for(5)
        traffic.check(cluster.members)


def test_a_cancelled_downgrade_leaves_nothing_behind():
    with Cluster(["apus"], flags=TIMERS) as cluster:
        (member,) = cluster.members
        wait_for_version(member, "3.7")
        assert not database(member).exists() and downgrade(cluster, "enable", "3.6")
        wait_until_open(member, "3.6")
        assert downgrade(cluster, "cancel")
        wait_for_version(member, "3.7")
        until(lambda: not database(member).exists(), PATIENCE)


def test_a_directory_without_snap_files_is_taken_over():
    """etcd 3.8 leaves it like this, until it has raised the version of its store."""
    with Cluster(["etcd35"], flags=["--snapshot-count=3"]) as cluster:
        (member,) = cluster.members
        for number in range(6):
            put(member, f"key{number}")
        member.stop()
        assert [file.unlink() for file in member.data.glob("member/snap/*.snap")]
        swap(member, "apus")
        assert get(member, "key5") == "value"
