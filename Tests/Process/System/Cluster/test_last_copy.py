"""When two things go wrong at once, no repair, rejoin or start destroys the last good copy."""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import urllib.request

import pytest
from kit import APUSCTL, APUSUTL, Cluster, until

from .automatic import AUTO, PATIENCE, QUICK, eventually, has, lose_disk, put, restart, settles, unstarted, waits

FORCE = "--force-new-cluster"


def doctor(cluster):
    done = subprocess.run([APUSCTL, "--endpoints", ",".join(cluster.endpoints), "doctor"],
                          capture_output=True, text=True, timeout=PATIENCE, check=False)
    return done.stdout


def copy(source, target):
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


def put_into_store(cluster, member, key):
    put(cluster, member, key)
    until(lambda: key.encode() in member.store_tree.read_bytes(), PATIENCE)


def lose_wal(member):
    member.stop()
    shutil.rmtree(member.data / "member" / "wal")


def test_the_only_complete_member_is_not_overwritten_by_two_older_copies(tmp_path):
    flags = [*QUICK, "--hash-check-interval=300ms", "--snapshot-count=2", "--snapshot-catchup-entries=1"]
    with Cluster(flags=flags) as cluster:
        complete, *others = cluster.members
        for member in others:
            member.stop()
            copy(member.data, tmp_path / member.name)
        for member in others:
            member.start()
        put_into_store(cluster, complete, "precious")
        # A key is in the file before its commit has ended, but the next commit begins only after that.
        put_into_store(cluster, complete, "following")
        for member in cluster.members:
            member.kill()
        for member in others:
            copy(tmp_path / member.name, member.data)
            member.start()
        # They get so far ahead that Raft would send a snapshot.
        for number in range(20):
            put(cluster, others[0], f"other{number}")

        complete.start().wait_log("in standby because its history differs", PATIENCE)
        assert "different histories" in doctor(cluster)
        put(cluster, others[0], "meanwhile")

        # A restart does not bring it back among them.
        restart(complete).wait_log("in standby because its history differs", PATIENCE)
        assert "restarting local member" not in complete.log_since_start()

        # Nor does damage make it copy from them, even if the record of the contradiction is lost.
        complete.stop()
        (complete.data / "member" / "contradicted").unlink()
        intact = complete.store_tree.read_bytes()
        complete.store_tree.write_bytes(intact.replace(b"precious", b"Precious"))
        complete.start().wait_log("the other members lack entries", PATIENCE)

        for member in cluster.members:
            member.kill()
        complete.store_tree.write_bytes(intact)
        assert has(cluster, restart(complete, FORCE), "precious")


def test_a_store_that_a_snapshot_cannot_be_compared_with_is_kept(tmp_path):
    with Cluster(flags=[*QUICK, "--snapshot-count=20", "--snapshot-catchup-entries=10"]) as cluster:
        absent, *others = cluster.members
        put_into_store(cluster, absent, "precious")
        absent.stop()
        put(cluster, others[0], "later")
        ids = [member.status()["header"]["member_id"] for member in others]

        def transfer(member, successor):
            request = json.dumps({"targetID": successor}).encode()
            with contextlib.suppress(OSError):
                urllib.request.urlopen(f"{member.client_url}/v3/maintenance/transfer-leadership", request, timeout=5).close()

        def lineage_is_forgotten():
            for _ in range(10):
                transfer(others[0], ids[1])
                transfer(others[1], ids[0])
            # Until the others have trimmed their logs, they send entries instead of a snapshot.
            return all(member.has_snapshot(last_index) for member in others)

        # Each leader writes one entry, whereas a term can pass without a leader.
        last_index = others[0].status()["raftIndex"] + 165
        eventually(lineage_is_forgotten, "a snapshot after 165 leaders")
        absent.start().wait_log("applied snapshot", PATIENCE)
        assert has(cluster, absent, "later")
        kept = absent.data / "store.replaced"
        assert b"precious" in kept.read_bytes() and b"later" not in kept.read_bytes()
        subprocess.run([APUSUTL, "snapshot", "restore", kept, "--data-dir", tmp_path / "restored"], check=True, capture_output=True)


def test_a_force_flag_that_stays_costs_no_write():
    with Cluster(flags=AUTO) as cluster:
        m1, m2, m3 = cluster.members
        put(cluster, m1, "first")
        m1.kill()
        lose_disk(m2, m3)
        restart(m1, FORCE)
        m2.start()
        m3.start()
        before = settles(cluster, cluster.members)
        assert has(cluster, m2, "first")

        # A full disk can keep a start from leaving its mark.
        mark = m1.data / "member" / "forced"
        mark.rename(cluster.folder / "mark")
        m1.stop()
        put(cluster, m2, "meanwhile")
        m1.start().wait_log("ignoring --force-new-cluster, because the other members have a leader")
        assert settles(cluster, cluster.members) == before
        assert m1.metric("apus_force_new_cluster") == 1
        (cluster.folder / "mark").rename(mark)

        # After a power failure it is the first to start.
        m1.stop()
        put(cluster, m2, "second")
        assert has(cluster, m3, "second")
        m2.kill()
        m3.kill()
        m1.start().wait_log("ignoring --force-new-cluster, because the previous start had it too")

        # An operator insists, although it lacks a write.
        m1.kill()
        mark.unlink()
        m1.start().wait_ready()
        for member in (m2, m3):
            waits(member.start(), "other_history")
        assert "different histories" in doctor(cluster)

        lose_disk(m1)
        assert has(cluster, m2, "second")


def test_a_restart_by_another_release_does_not_force_a_cluster():
    with Cluster() as cluster:
        member = cluster.members[0]
        # Release 0.7.0 passes these to the program that it executes.
        member.environment.update(APUS_RESTARTED="1", APUS_DAMAGE_STANDBY="store:a wrong checksum")
        restart(member, FORCE)
        member.wait_ready()
        assert "forcing restart member" not in member.log_text()


def test_volumes_that_are_mounted_late():
    with unstarted(flags=AUTO) as cluster:
        wals = {member: cluster.folder / f"{member.name}-wal" for member in cluster.members}

        def start_unmounted(member):
            wals[member].rename(f"{wals[member]}.volume")
            wals[member].mkdir()
            return member.start()

        def mount(member):
            shutil.rmtree(wals[member])
            os.rename(f"{wals[member]}.volume", wals[member])

        for member, wal in wals.items():
            member.flags = [f"--wal-dir={wal}"]
        before = settles(cluster.start(), cluster.members)
        for member in wals:
            put_into_store(cluster, member, "first")
        for member in wals:
            member.kill()
        for member in wals:
            waits(start_unmounted(member), "unusable_data")
        for member in wals:
            mount(member)
        assert settles(cluster, cluster.members) == before

        # A single member rejoins without its volume, which then brings back the WAL of its former ID.
        late = cluster.members[2]
        late.stop()
        put_into_store(cluster, start_unmounted(late), "second")
        late.stop()
        mount(late)
        assert has(cluster, late.start(), "first")


def test_a_removed_member_rejoins_once_its_damaged_store_is_moved_away():
    with unstarted(flags=AUTO) as cluster:
        late, wal = cluster.members[2], cluster.folder / "wal"
        late.flags = [f"--wal-dir={wal}"]
        settles(cluster.start(), cluster.members)
        put_into_store(cluster, late, "first")
        late.stop()
        volume = wal.rename(cluster.folder / "volume")
        late.start()
        settles(cluster, cluster.members)
        late.stop()
        shutil.rmtree(wal)
        volume.rename(wal)
        late.store_tree.write_bytes(bytes(8192))
        late.start().wait_log("standby")
        late.stop()
        late.store_tree.parent.rename(cluster.folder / "damaged-store")
        late.start()
        settles(cluster, cluster.members)
        assert has(cluster, late, "first")


def test_a_lone_member_keeps_its_id_without_its_wal():
    with Cluster(("apus",), flags=AUTO) as cluster:
        member = cluster.members[0]
        put(cluster, member, "first")
        member.stop()
        wal = member.data / "member" / "wal"
        wal.rename(cluster.folder / "wal")
        assert member.start().process.wait(PATIENCE) == 1
        assert "no other member to rejoin" in member.log_since_start()
        (cluster.folder / "wal").rename(wal)
        assert has(cluster, member.start(), "first")


def test_a_member_that_lists_only_itself_is_warned_and_takes_back_a_second_cluster():
    with Cluster(flags=AUTO) as cluster:
        m1, *others = cluster.members
        put(cluster, m1, "first")
        m1.initial_cluster = f"m1={m1.peer_url}"
        restart(m1).wait_log("--initial-cluster omits members")
        assert m1.metric("apus_initial_cluster_unlisted_members") == 2
        for member in others:
            member.signal(signal.SIGSTOP)
        lose_disk(m1)
        m1.start().wait_ready()
        for member in others:
            member.signal(signal.SIGCONT)
        settles(cluster, cluster.members)
        assert has(cluster, m1, "first")
        assert not list(m1.data.glob("member.replaced*"))


def test_a_rejoin_waits_for_space_and_deletes_only_what_is_proved_redundant(disk):
    with unstarted(flags=AUTO) as cluster:
        m1, _, m3 = cluster.members
        m3.data = disk / "m3"
        before = settles(cluster.start(), cluster.members)
        put_into_store(cluster, m3, "first")
        lose_wal(m3)
        unexplained = m3.data / "member.replaced"
        unexplained.mkdir()
        (unexplained / "file").write_text("from an earlier release")
        with open(disk / "ballast", "wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(disk).free - (30 << 20))
        waits(m3.start(), "no_space")
        assert cluster.listed([m1.endpoint])["m3"]["ID"] == before["m3"]
        (disk / "ballast").unlink()
        settles(cluster, cluster.members)

        put_into_store(cluster, m3, "second")
        lose_wal(m3)
        m3.start().wait_ready(PATIENCE)
        assert sorted(each.name for each in m3.data.glob("member.*")) == ["member.replaced", "member.replaced-2"]
        assert b"second" in (m3.data / "member.replaced-2/store/store.lmdb").read_bytes()
        assert (unexplained / "file").exists()


@pytest.mark.parametrize("port", ["client_port", "peer_port"])
def test_a_start_that_fails_has_converted_nothing(port):
    with Cluster(("etcd35",), flags=QUICK) as cluster:
        member = cluster.members[0]
        put(cluster, member, "first")
        member.stop()
        member.kind = "apus"
        with socket.create_server(("127.0.0.1", getattr(member, port))):
            assert member.start().process.wait(PATIENCE) == 1
        assert "address already in use" in member.log_since_start()
        assert (member.data / "member/snap/db").exists() and not member.store_tree.exists()
