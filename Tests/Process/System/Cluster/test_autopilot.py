"""--membership=auto and --leader-priority with real processes. Every member is always started with the same flags."""

import json
import shutil
import signal
import socket
import subprocess
import urllib.request

import pytest
from kit import APUSUTL, Cluster
from kit.certificates import Authority
from kit.local_cluster import Local

from .automatic import (
    AUTO,
    PATIENCE,
    QUICK,
    ends,
    eventually,
    has,
    leads,
    lose_disk,
    newcomer,
    page,
    put,
    restart,
    settles,
    unstarted,
    waits,
)


@pytest.fixture
def cluster():
    with Cluster(flags=AUTO) as running:
        put(running, running.members[0], "first")
        yield running


def test_founders_wait_for_all_and_a_lost_disk_is_replaced():
    with unstarted(flags=AUTO) as cluster:
        m1, m2, m3 = cluster.members
        for member in (m1, m2):
            waits(member.start(), "founders")
        assert page(m1, "/livez")[0] == 200
        assert page(m1, "/readyz")[0] == 503
        assert "NOT A MEMBER" in json.loads(page(m1, "/health")[1])["reason"]
        assert m2.stop() == -signal.SIGTERM
        m2.start()
        m3.start()
        before = settles(cluster, cluster.members)
        put(cluster, m2, "first")

        # The member that has founded the cluster must not do so again.
        lose_disk(m1)
        m1.start()
        after = settles(cluster, cluster.members)
        assert [name for name in before if before[name] != after[name]] == ["m1"]
        assert has(cluster, m1, "first")
        assert not (m1.data / "joining").exists()


def test_leadership_follows_the_priorities_in_manual_mode():
    with unstarted() as cluster:
        m1, m2, m3 = cluster.members
        m1.flags, m3.flags = ["--leader-priority=0"], ["--leader-priority=5"]
        m1.start()
        leads(m2.start())
        leads(m3.start())


def test_silence_founds_no_cluster_and_a_lost_majority_waits_for_a_person(cluster):
    m1, m2, m3 = cluster.members
    assert has(cluster, m3, "first")
    m3.kill()
    lose_disk(m1, m2)
    for member in (m1, m2):
        member.start().wait_log("automatic membership is waiting")
    m1.wait_log(m3.peer_url)
    m3.start()
    waits(m1, "quorum")
    m1.wait_log("--force-new-cluster")

    restart(m3, "--force-new-cluster")
    settles(cluster, cluster.members)
    assert has(cluster, m1, "first")

    # The flag is still in its arguments, but it must not act again when the process restarts itself.
    removed = eventually(lambda: cluster.remove("m3", endpoints=[m1.endpoint]), "removal")
    ends(removed)
    ends(restart(removed, "--force-new-cluster"))
    settles(cluster, [m1, m2])


def test_a_sole_founder_returns_to_the_cluster_that_has_grown_and_shrinks_again(tmp_path):
    authority = Authority(tmp_path)
    authority.sign("peer")
    flags = [*AUTO, *authority.server_flags("peer", prefix="peer-"), "--peer-trusted-ca-file", authority.root]
    with Cluster(("apus",), flags=flags, peer_scheme="https") as cluster:
        m1 = cluster.members[0]
        put(cluster, m1, "first")
        m2, m3 = newcomer(cluster, "m2").start(), newcomer(cluster, "m3").start()
        settles(cluster, cluster.members)
        lose_disk(m1)
        m1.start()
        settles(cluster, cluster.members)
        assert has(cluster, m1, "first")

        for member in (m2, m3):
            restart(member, "--leaving-members=m2,m3")
        settles(cluster, [m1])
        for member in (m2, m3):
            waits(member, "left")
            assert page(member, "/readyz")[0] == 200
        put(cluster, m1, "second")

        lose_disk(m3)
        restart(m2)
        restart(m3)
        settles(cluster, cluster.members)
        assert has(cluster, m2, "second")
        assert (m2.data / "member.replaced" / "wal").is_dir()


def test_without_certificates_only_listed_members_of_the_same_cluster_join(cluster):
    m4 = newcomer(cluster, "m4").start()
    waits(m4, "not_allowed")
    cluster.members[1].initial_cluster = m4.initial_cluster
    restart(m4, "--initial-cluster-token=other")
    restart(cluster.members[1])
    waits(m4, "other_token")
    restart(m4)
    settles(cluster, cluster.members)


def test_a_removed_member_stays_out_until_it_is_added_and_a_learner_stays_one(cluster):
    m1, m2, m3 = cluster.members
    cluster.remove("m3", endpoints=[m1.endpoint])
    cluster.members.append(m3)
    ends(m3)
    lose_disk(m3)
    for member in (m1, m2):
        restart(member)
    waits(m3.start(), "removed")

    eventually(lambda: cluster.ctl("member", "add", "m3", f"--peer-urls={m3.peer_url}", "--learner",
                                   endpoints=[m1.endpoint], check=True), "addition")
    first = settles(cluster, [m1, m2], [m3])
    lose_disk(m3)
    m3.start()
    assert settles(cluster, [m1, m2], [m3])["m3"] != first["m3"]

    # The learner fills --max-learners, which must not keep a new voter out.
    m4 = newcomer(cluster, "m4").start()
    m1.initial_cluster = m4.initial_cluster
    restart(m1)
    settles(cluster, [m1, m2, m4], [m3])


def test_a_removed_host_stays_out_when_another_has_its_name(cluster):
    m1, m2, old = cluster.members
    cluster.remove("m3", endpoints=[m1.endpoint])
    ends(old)
    new = cluster.new_member("apus", "successor")
    new.name = "m3"
    m1.initial_cluster = cluster.join(new).initial_cluster
    before = settles(cluster, cluster.members)
    restart(m1)
    # The host reboots while its successor is away, first with its data and then without.
    new.kill()
    ends(old.start())
    assert (old.data / "member" / "wal").is_dir()
    lose_disk(old, new)
    waits(old.start(), "removed")
    new.start()
    assert settles(cluster, [m1, m2, new])["m3"] != before["m3"]
    waits(old, "removed")


def test_two_of_five_lose_their_disks_and_get_snapshots():
    with Cluster(("apus",) * 5, flags=[*AUTO, "--snapshot-count=2", "--snapshot-catchup-entries=1"]) as cluster:
        before = settles(cluster, cluster.members)
        lost = [cluster.leader(), cluster.followers()[0]]
        put(cluster, lost[0], "first")
        lose_disk(*lost)
        for member in lost:
            member.start()
        after = settles(cluster, cluster.members)
        assert {name for name in before if before[name] != after[name]} == {member.name for member in lost}
        assert all(has(cluster, member, "first") and "applied snapshot" in member.log_since_start() for member in lost)


def test_a_member_that_is_put_back_from_a_copy_gets_a_new_id(tmp_path):
    with unstarted(flags=AUTO) as cluster:
        m1, _, m3 = cluster.members
        m1.flags, m3.flags = ["--leader-priority=2"], [f"--wal-dir={cluster.folder / 'wal'}"]
        cluster.start()
        leads(m1)
        before = settles(cluster, cluster.members)
        put(cluster, m3, "early")
        folders = [m3.data, cluster.folder / "wal"]
        m3.stop()
        for folder in folders:
            shutil.copytree(folder, tmp_path / folder.name)
        m3.start()
        for key in ("first", "second", "third"):
            put(cluster, m3, key)
        m3.stop()
        for folder in folders:
            shutil.rmtree(folder)
            shutil.copytree(tmp_path / folder.name, folder)
        m3.start().wait_log("gives up its ID")
        assert settles(cluster, cluster.members)["m3"] != before["m3"]
        assert has(cluster, m3, "third")
        assert list((cluster.folder / "wal" / "replaced").glob("*.wal"))


def test_waiting_members_join_a_restored_cluster_of_one(cluster, tmp_path):
    m1, m2, m3 = cluster.members
    assert has(cluster, m2, "first")
    cluster.ctl("snapshot", "save", str(tmp_path / "backup"), endpoints=[m2.endpoint], check=True)
    lose_disk(m1, m2, m3)
    waits(m1.start(), "founders")
    waits(m3.start(), "founders")
    subprocess.run([APUSUTL, "snapshot", "restore", tmp_path / "backup", "--data-dir", m2.data, "--name", "m2",
                    f"--initial-cluster=m2={m2.peer_url}", f"--initial-advertise-peer-urls={m2.peer_url}"],
                   check=True, capture_output=True)
    m2.start()
    settles(cluster, cluster.members)
    assert has(cluster, m1, "first")


def test_beside_etcd():
    with Cluster(("apus", "etcd35", "etcd35", "apus"), flags=QUICK) as cluster:
        m1, m2, m3, m4 = cluster.members
        put(cluster, m1, "first")
        restart(m4, *AUTO, "--leader-priority=0")
        restart(m1, *AUTO, "--leader-priority=2")
        leads(m1)
        lose_disk(m4)
        m4.start()
        settles(cluster, cluster.members)
        assert has(cluster, m4, "first")

        # etcd applies a removal that bars a name like any other.
        cluster.remove("m4", endpoints=[m1.endpoint])
        ends(m4)
        settles(cluster, [m1, m2, m3])

        restart(m1, *AUTO, "--leader-priority=0")
        lose_disk(m4)
        waits(m4.start(), "manual_leader")


def test_invalid_reports_change_nothing(cluster):
    before = settles(cluster, cluster.members)
    waiting = newcomer(cluster, "m4").start()
    waits(waiting, "not_allowed")
    invalid = {"applicant": {"address": {"name": "m9", "peerURLs": ["no URL"]}, "id": 0, "isLeaving": False,
                             "founders": [], "clusterToken": "test", "refusesToFound": False}}
    for member in cluster.members:
        for body in (b"", b"[]", b"\xff{", json.dumps(invalid).encode()):
            request = urllib.request.Request(member.peer_url + "/autopilot", data=body, method="GET")
            with urllib.request.urlopen(request, timeout=20) as response:
                assert set(json.load(response)) == {"applicant" if member is waiting else "member"}
        with socket.create_connection(("127.0.0.1", member.peer_port)) as connection:
            connection.sendall(b"\0" * 100)
    assert settles(cluster, cluster.members[:3]) == before


def test_the_launcher_starts_a_member_that_has_lost_its_data():
    local = Local(extra="defaults: {membership: auto}")
    try:
        local.start()
        assert local.run("kill", "m2").returncode == 0
        shutil.rmtree(local.folder / "data" / "m2")
        assert local.run("restart", "m2").returncode == 0
        local.wait_status(lambda rows: rows["m2"]["role"] in ("follower", "leader"), PATIENCE)
        for command in (("replace", "m3"), ("remove", "m1")):
            done = local.run(*command, timeout=PATIENCE)
            assert done.returncode == 0, done.stdout + done.stderr
        assert set(local.status()) == {"m2", "m3"}
    finally:
        local.close()
