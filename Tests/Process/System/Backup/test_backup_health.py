"""A backup that is incomplete, damaged or written with the wrong settings is reported as such."""

import ctypes
import json
import os
import shutil
import subprocess
import time

from kit import APUSUTL, ROOT, Cluster, until
from kit.backups import Mount, backup, backup_json, control, histories, revision_ranges, wait_archived
from kit.diagnosis import doctor
from kit.disks import mounted
from kit.snapshots import restored


def key_file(path):
    path.write_text(os.urandom(32).hex() + "\n")
    return path


def restart(member, *flags):
    member.stop()
    member.flags = list(flags)
    member.start().wait_ready()


def test_a_time_within_an_outage_is_refused_after_a_restart(tmp_path):
    mount = Mount(tmp_path)
    with Cluster(("apus",), flags=[f"--backup-to={mount.url}"]) as cluster:
        [member] = cluster.members
        control(cluster, "check")
        mount.set_away(True)
        cluster.ctl("put", "state", "wanted", check=True)
        moment = time.time()
        cluster.ctl("put", "state", "mistake", check=True)
        assert "timed out" in control(cluster, "check", "--timeout=100ms", code=1)
        restart(member)
        mount.set_away(False)
        wait_archived(member, mount.url)
    done = backup("restore", mount.url, "--output", tmp_path / "out.db", f"--to-time=@{moment:.3f}")
    assert done.returncode == 1 and "between revision 1 (" in done.stderr and "and revision 3 (" in done.stderr
    assert "not restorable by time between revision 1 (" in backup("list", mount.url).stdout
    assert revision_ranges(mount.url) == [[(1, 3)]]


def test_a_leader_with_another_key_writes_nothing(tmp_path):
    url, key = f"file://{tmp_path}/backup", key_file(tmp_path / "key")
    with Cluster(flags=[f"--backup-to={url}", f"--backup-key-file={key}"]) as cluster:
        control(cluster, "check")
        other = cluster.followers()[0]
        restart(other, f"--backup-key-file={key_file(tmp_path / 'other')}")
        cluster.ctl("move-leader", f"{other.status()['header']['member_id']:x}", check=True)
        cluster.ctl("put", "key", "value", check=True)
        other.wait_log("its settings differ from the target's", timeout=60)
        assert f"not written by {other.name}" in json.dumps(doctor(cluster, "--interval=0s")[1]["backup"]["findings"])
        assert f"{other.name}: the backup has key ID" in control(cluster, "check", code=1)
        assert "have different settings" in control(cluster, "reconfigure", code=1)
        wait_archived(other, url)
        for member in cluster.members[1:]:
            member.kill()
        assert "nothing was changed" in control(cluster, "reconfigure", code=1)
    assert backup_json("verify", url, "--key-file", key)[0]["problems"] == []


def test_new_settings_take_effect_on_request(tmp_path):
    url, key = f"file://{tmp_path}/backup", key_file(tmp_path / "key")
    with Cluster(("apus",), flags=[f"--backup-to={url}"]) as cluster:
        control(cluster, "check")
        restart(cluster.members[0], "--backup-retention=1h", f"--backup-key-file={key}")
        cluster.ctl("put", "key", "value", check=True)
        assert "apusctl backup reconfigure" in control(cluster, "snapshot", code=1)
        assert revision_ranges(url) == [[(1, 1)]]
        assert "Revision 2 was read back" in control(cluster, "reconfigure")
    assert [each["retention"] for each in histories(url)] == ["1h0m0s"]
    assert backup_json("restore", url, "--output", tmp_path / "out.db", "--key-file", key)[0]["revision"] == 2


def test_an_idle_cluster_replaces_lost_files(tmp_path):
    url = f"file://{tmp_path}/backup"
    # The intervals of the backup follow the election timeout.
    with Cluster(("apus",), flags=[f"--backup-to={url}", "--heartbeat-interval=10", "--election-timeout=50"]) as cluster:
        [member] = cluster.members
        first = json.loads(control(cluster, "check", "-w", "json"))
        assert json.loads(control(cluster, "snapshot", "-w", "json"))["snapshotRaftIndex"] > first["raftIndex"]
        for value in "ab":
            cluster.ctl("put", "key", value, check=True)
            wait_archived(member, url)
        sorted(tmp_path.rglob("*.log.zst"))[-2].unlink()
        member.wait_log("missing or damaged", timeout=60)
        wait_archived(member, url)
        assert revision_ranges(url) == [[(1, 1), (3, 3)]]
        (tmp_path / "backup").rename(tmp_path / "gone")
        until(lambda: member.metric("apus_backup_lost"), 60, "reported loss")
        wait_archived(member, url)
        assert revision_ranges(url) == [[(3, 3)]]


def test_a_target_that_is_empty_after_a_restart_is_reported_until_that_is_accepted(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(("apus",), flags=[f"--backup-to={url}"]) as cluster:
        [member] = cluster.members
        control(cluster, "check")
        member.stop()
        shutil.rmtree(tmp_path / "backup")
        for _ in range(2):
            member.start().wait_ready()
            assert "the target has lost files of history" in control(cluster, "check", code=1)
            member.kill()
        assert "has lost files" in backup("list", url).stderr
        member.start().wait_ready()
        until(lambda: member.metric("apus_backup_lost"), 60, "reported loss")
        assert "has lost files" in json.dumps(doctor(cluster, "--interval=0s")[1]["backup"]["findings"])
        assert "Accepted that" in control(cluster, "accept-loss")
        for flags in ([], [f"--backup-to={url}-moved"]):
            restart(member, *flags)
            control(cluster, "check")


def test_tokens_and_passwords_stay_out_of_the_backup(tmp_path):
    """With a member of etcd 3.4, passwords pass through the Raft log in clear."""
    url = f"file://{tmp_path}/backup"
    with Cluster(("apus", "etcd34")) as cluster:
        member = cluster.members[0]
        restart(member, f"--backup-to={url}")
        cluster.ctl("move-leader", f"{member.status()['header']['member_id']:x}", check=True)
        control(cluster, "check")
        for command in ("user add root:hunter2-a", "user add ann:hunter2-b", "user grant-role root root"):
            cluster.ctl(*command.split(), check=True)
        cluster.ctl("user", "passwd", "root", "--interactive=false", stdin="hunter2-c\n", check=True)
        cluster.ctl("auth", "enable", endpoints=[member.endpoint], check=True)
        login = subprocess.check_output(["curl", "-s", "--noproxy", "*", f"http://{member.endpoint}/v3/auth/authenticate",
                                         "-d", '{"name": "root", "password": "hunter2-c"}'], timeout=60)
        assert "permission denied" in control(cluster, "snapshot", "--user=ann:hunter2-b", code=1)
        control(cluster, "check", "--user=root:hunter2-c")
    content = b"".join(map(unpacked, tmp_path.rglob("*.log.zst")))
    assert b"ann" in content and b"hunter2" not in content and json.loads(login)["token"].split(".")[0].encode() not in content
    backup_json("restore", url, "--output", tmp_path / "out.db")
    with restored(APUSUTL, tmp_path / "out.db", "apus") as cluster:
        for user in ("root:hunter2-c", "ann:hunter2-b"):
            cluster.ctl(f"--user={user}", "user", "get", user.partition(":")[0], check=True)


def unpacked(file):
    zstd, packed, content = ctypes.CDLL("libzstd.so.1"), file.read_bytes(), ctypes.create_string_buffer(1 << 20)
    count = zstd.ZSTD_decompress(content, ctypes.c_size_t(len(content)), packed, ctypes.c_size_t(len(packed)))
    assert count > 0
    return content.raw[:count]


def test_a_backup_of_format_1_is_continued_only_with_its_key(tmp_path):
    """The sample is a stopped member with its encrypted backup, which ends at revision 3."""
    subprocess.run(["tar", "-xf", ROOT / "Tests/Process/System/samples/backup-format-1-member.tar.gz", "-C", tmp_path], check=True)
    url, key = f"file://{tmp_path}/backup", tmp_path / "sample.key"
    before = sorted((tmp_path / "backup").rglob("*"))
    cluster = Cluster(("apus",), flags=[f"--backup-to={url}"])
    [member] = cluster.members
    shutil.move(tmp_path / "data", member.data)
    with cluster:
        until(lambda: member.metric("apus_backup_settings_differ"), 60, "refusal")
        assert sorted((tmp_path / "backup").rglob("*")) == before
        restart(member, f"--backup-key-file={key}")
        cluster.ctl("put", "format", "2", check=True)
        control(cluster, "check")
    assert revision_ranges(url) == [[(1, 4)]] and histories(url)[0]["keyID"] != "none"
    assert backup_json("verify", url, "--key-file", key)[0]["problems"] == []


def test_doctor_names_a_backup_on_the_disk_of_the_data(tmp_path):
    def findings():
        control(cluster, "check")
        return json.dumps(doctor(cluster, "--interval=0s")[1]["backup"]["findings"])

    cluster = Cluster(("apus",))
    cluster.flags = [f"--backup-to=file://{cluster.folder}/not/mounted"]
    with cluster:
        assert "same disk as the data of m1" in findings()
        with mounted(tmp_path / "disk", "mount", "-t", "tmpfs", "tmpfs") as disk:
            restart(cluster.members[0], f"--backup-to=file://{disk}/backup")
            assert findings() == "[]"
