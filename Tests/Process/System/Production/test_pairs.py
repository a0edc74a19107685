"""Pairs of features that the production configuration avoids, or meets only with rare timing."""

import json
import signal
import socket
import subprocess
import time
import urllib.parse

import pytest
from kit import PROGRAMS, Cluster, swaps, until
from kit.backups import control, histories
from kit.damaged_members import apusutl
from kit.diagnosis import doctor, findings

from ..Cluster.automatic import AUTO, QUICK, has, leads, lose_disk, put, restart, settles, unstarted


def add_learner(cluster, name, *flags):
    learner = cluster.add("apus", name, learner=True, flags=flags, endpoints=cluster.endpoints[:1])
    learner.wait_ready()
    return learner


def refuses_a_learner(cluster, member):
    done = cluster.ctl("member", "add", "extra", "--learner", f"--peer-urls={cluster.new_member('apus', 'extra').peer_url}", endpoints=[member.endpoint])
    assert done.returncode != 0
    return "too many learner members" in done.stderr


@pytest.mark.parametrize("first", ["apus", "etcd35"])
def test_members_agree_on_learners_whatever_their_limits_were_and_are(first):
    with Cluster([first], QUICK) as cluster:
        (voter,) = cluster.members
        until(lambda: swaps.versions(voter)["etcdcluster"] != "not_decided", 30, "cluster version")
        site = add_learner(cluster, "site")
        assert refuses_a_learner(cluster, voter)
        voter.kind = "apus"
        restart(voter, "--max-learners=2").wait_ready()
        new = add_learner(cluster, "new", "--max-learners=3")
        cluster.wait_applied()
        assert [member.metric("etcd_network_known_peers") for member in (voter, site, new)] == [3, 3, 3]
        assert "--max-learners differs (m1 2, new 3, site 1)" in str(doctor(cluster)[1]["membership"])


def test_a_joiner_replays_the_learners_that_a_leading_etcd_has_refused_and_accepted():
    with Cluster(["etcd35", "apus"]) as cluster:
        etcd, voter = cluster.members
        cluster.move_leader(etcd)
        add_learner(cluster, "former")
        cluster.remove("former", endpoints=[etcd.endpoint])
        site = add_learner(cluster, "site")
        assert refuses_a_learner(cluster, etcd)
        new = cluster.add("apus", "new", flags=["--max-learners=3"], endpoints=[etcd.endpoint])
        new.wait_ready()
        cluster.wait_applied()
        assert [member.metric("etcd_network_known_peers") for member in (voter, site, new)] == [4, 4, 4]


def test_a_voter_with_the_id_of_a_refused_learner_joins_as_a_voter():
    with Cluster(["etcd35", "apus"]) as cluster:
        etcd = cluster.members[0]
        cluster.move_leader(etcd)
        add_learner(cluster, "site")
        until(lambda: refuses_a_learner(cluster, etcd), 30)
        new = cluster.new_member("apus", "new")
        # etcd derives the ID from the URL and the present second.
        time.sleep(1 - time.time() % 1)
        assert cluster.ctl("member", "add", "new", "--learner", f"--peer-urls={new.peer_url}", endpoints=[etcd.endpoint]).returncode
        cluster.join(new, endpoints=[etcd.endpoint]).wait_ready()
        assert new.metric("etcd_server_is_learner") == 0


def add_mislisted_learner(cluster, kind):
    """Returns a learner that etcd lists as a voter, and its ID."""
    learner = cluster.add(kind, "site", learner=True, endpoints=cluster.endpoints[:1])
    learner.wait_ready()
    identity = f"{learner.status()['header']['member_id']:x}"
    cluster.ctl("member", "update", identity, f"--peer-urls={learner.peer_url}", endpoints=cluster.endpoints[:1], check=True)
    return learner, identity


def test_doctor_finds_a_learner_that_every_etcd_lists_as_a_voter():
    with Cluster(["etcd35"]) as cluster:
        _, identity = add_mislisted_learner(cluster, "etcd35")
        cluster.wait_applied()
        (dispute,) = doctor(cluster)[1]["membership"]["findings"]
        assert f"{identity} is a learner according to site, but not to m1" in dispute["finding"]


def learners_after_takeover(cluster, member, *flags):
    member.kind = "apus"
    restart(member, *flags).wait_ready()
    listed = json.loads(cluster.ctl("member", "list", "-w", "json", endpoints=[member.endpoint], check=True).stdout)["members"]
    return [each["name"] for each in listed if each.get("isLearner")]


@pytest.mark.parametrize(("kind", "writes", "is_forced"), [("etcd34", 0, False), ("etcd35", 0, True), ("etcd35", 60, False)])
def test_a_takeover_is_refused_if_it_would_give_a_learner_a_vote(kind, writes, is_forced):
    with Cluster([kind], ["--snapshot-count=50"]) as cluster:
        (voter,) = cluster.members
        learner, identity = add_mislisted_learner(cluster, kind)
        for _ in range(writes):
            swaps.put(voter, "key")
        if not writes:
            until(lambda: "can only promote a learner" in cluster.ctl("member", "promote", identity, endpoints=[voter.endpoint]).stderr)
        voter.kind = "apus"
        restart(voter).wait_log(f"etcd lists the learner {identity} as a voter")
        assert voter.process.wait(30) != 0
        if is_forced:
            learner.kill()
        else:
            voter.kind = kind
            voter.start().wait_ready()
            cluster.remove("site", endpoints=[voter.endpoint])
            swaps.put(voter, "key")
        assert learners_after_takeover(cluster, voter, f"--force-new-cluster={is_forced}") == []
        assert voter.metric("etcd_network_known_peers") == 1


def test_the_data_of_a_mislisted_learner_is_recovered_but_not_forced(tmp_path):
    with Cluster(["etcd35"], ["--snapshot-count=50"]) as cluster:
        (voter,) = cluster.members
        learner, identity = add_mislisted_learner(cluster, "etcd35")
        for _ in range(60):
            swaps.put(voter, "key", "kept")
        cluster.wait_applied()
        refusal = f"etcd lists the learner {identity} as a voter"
        learner.kind = "apus"
        restart(learner, "--force-new-cluster").wait_log(refusal)
        assert learner.process.wait(30) != 0
        swaps.put(voter, "later")
        voter.stop()
        for member in (voter, learner):
            for command in (["check", member.data], ["export", "--data-dir", member.data, "--output-dir", tmp_path / "export"]):
                done = apusutl(*command)
                assert done.returncode != 0 and refusal in done.stderr
            assert apusutl("snapshot", "save", tmp_path / f"{member.name}.db", "--data-dir", member.data).returncode == 0
        done = apusutl("recover", learner.data, "--data-dir", tmp_path / "recovered")
        assert done.returncode == 0 and "Warning" not in done.stderr, done.stderr
        restart(learner, f"--data-dir={tmp_path / 'recovered'}").wait_ready()
        assert has(cluster, learner, "key")


def test_a_takeover_keeps_a_promotion_after_a_refused_update():
    with Cluster(["etcd34"]) as cluster:
        (voter,) = cluster.members
        learner = cluster.add("etcd34", "m2", learner=True, endpoints=[voter.endpoint])
        learner.wait_ready()
        identity = f"{learner.status()['header']['member_id']:x}"
        assert "already exists" in cluster.ctl("member", "update", identity, f"--peer-urls={voter.peer_url}", endpoints=[voter.endpoint]).stderr
        until(lambda: cluster.ctl("member", "promote", identity, endpoints=[voter.endpoint]).returncode == 0)
        swaps.put(voter, "key")
        assert learners_after_takeover(cluster, voter) == []


def test_doctor_finds_members_that_disagree_on_who_votes():
    with Cluster(["etcd35", "apus"]) as cluster:
        learner = add_learner(cluster, "site")
        identity = f"{learner.status()['header']['member_id']:x}"
        # From now on, this etcd lists the learner as a voter.
        cluster.ctl("member", "update", identity, f"--peer-urls={learner.peer_url}", endpoints=cluster.endpoints[:1], check=True)
        cluster.wait_applied()
        dispute, voters = doctor(cluster)[1]["membership"]["findings"]
        assert f"{identity} is a learner according to m2, site, but not to m1" in dispute["finding"]
        assert "#member-lists-differ" in dispute["advice"] and "two voters (m1, m2)" in voters["finding"]
        assert "member promote" not in str(doctor(cluster, endpoints=cluster.endpoints[1:2])[1])
        cluster.remove("site", endpoints=cluster.endpoints[:1])
        assert doctor(cluster)[1]["membership"]["findings"] == [voters]


def test_a_higher_limit_is_not_used_beside_etcd():
    with unstarted(["apus", "apus", "etcd35"], QUICK) as cluster:
        first, second, etcd = voters = list(cluster.members)
        cluster.start()
        restart(first, *AUTO, "--max-learners=2", "--leader-priority=2").wait_ready()
        leads(first)
        site = add_learner(cluster, "site", "--permanent-learner")
        until(lambda: refuses_a_learner(cluster, first), 30)
        assert "etcd on m3 allows one learner" in str(findings(doctor(cluster)[1]))
        lose_disk(second)
        restart(second, *AUTO, "--max-learners=2")
        settles(cluster, voters, [site])
        put(cluster, etcd, "key")


@pytest.mark.parametrize("etcd", swaps.ETCDS)
def test_a_second_learner_rejoins_beside_etcd(etcd):
    if "--max-learners" not in subprocess.run([PROGRAMS[etcd], "--help"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout:
        pytest.skip("this etcd allows only one learner")
    with Cluster(["apus", etcd], [*QUICK, "--max-learners=2"]) as cluster:
        voters = list(cluster.members)
        learners = [add_learner(cluster, name, *AUTO, "--permanent-learner") for name in ("site", "replica")]
        voters[0].initial_cluster = learners[1].initial_cluster
        restart(voters[0], *AUTO, "--leader-priority=2").wait_ready()
        leads(voters[0])
        lose_disk(learners[1])
        learners[1].start()
        settles(cluster, voters, learners)
        put(cluster, voters[1], "key")


def test_a_stop_is_not_lost_while_a_removed_member_restarts_itself():
    with Cluster(["apus"], AUTO) as cluster:
        learner = add_learner(cluster, "site")
        url = urllib.parse.urlsplit(learner.client_url)
        # The shutdown waits two seconds for this request. Its end and the signal then come together.
        with socket.create_connection((url.hostname, url.port)) as client:
            client.sendall(b"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n{")
            cluster.ctl("member", "remove", f"{learner.status()['header']['member_id']:x}", endpoints=cluster.endpoints[:1], check=True)
            learner.wait_log("server error", 30)
            learner.process.send_signal(signal.SIGSTOP)
            time.sleep(2.5)
            learner.process.terminate()
            learner.process.send_signal(signal.SIGCONT)
            assert learner.process.wait(20) == -signal.SIGTERM


def test_a_listed_learner_is_no_founder_and_keeps_a_vote_that_it_was_given():
    with unstarted(["apus", "apus"], AUTO) as cluster:
        learner, voter = cluster.members
        learner.flags = ["--permanent-learner"]
        cluster.start()
        settles(cluster, [voter], [learner])
        cluster.promote(learner.name)
        found = str(findings(doctor(cluster)[1]))
        assert "two voters" in found and "the voter m1 runs with --permanent-learner" in found
        learner.stop()
        restart(voter, "--force-new-cluster").wait_ready()
        learner.start()
        settles(cluster, [voter, learner])


@pytest.mark.parametrize("etcd", swaps.ETCDS)
@pytest.mark.parametrize("crashes", [False, True])
def test_etcd_gets_no_compaction_that_would_lose_recreated_keys(etcd, crashes):
    with swaps.compatible(["apus"], ETCD_ETCD_DB_MAX_AGE="1s") as cluster:
        (member,) = cluster.members
        # A small database would be written anew anyway, because it soon grows by half.
        swaps.put(member, "0", "x" * 1_000_000)
        until(lambda: swaps.database(member).stat().st_size > 1_000_000, 30, despite=FileNotFoundError)
        for key in "abc":
            swaps.put(member, key, "superseded" if key == "a" else "old")
        cluster.ctl("txn", stdin="\ndel --from-key a\nput a new\nput b recreated\n\n\n", check=True)
        until(lambda: b"recreated" in swaps.database(member).read_bytes(), 30)
        cluster.ctl("compact", "--physical", "6", check=True)
        if not crashes:
            member.stop()
        # This also shows the fault where no etcd with the bug is installed.
        until(lambda: b"superseded" not in swaps.database(member).read_bytes(), 30, "database without the old record")
        for kind in (etcd, etcd, "apus"):
            swaps.swap(member, kind)
            assert cluster.ctl("get", "--from-key", "a", check=True).stdout.split() == ["a", "new", "b", "recreated"]


def test_the_alarm_of_a_former_member_is_cleared(api):
    with Cluster(["apus"], [*QUICK, "--space-policy=auto"]) as cluster:
        (voter,) = cluster.members
        other = add_learner(cluster, "other")
        alarm = api.rpc.AlarmRequest(action="ACTIVATE", memberID=other.status()["header"]["member_id"], alarm="NOSPACE")
        other.kill()
        swaps.rpc(voter, "Maintenance.Alarm", alarm)
        assert "space exceeded" in cluster.ctl("put", "key", "1", endpoints=[voter.endpoint]).stderr
        cluster.remove("other", endpoints=[voter.endpoint])
        put(cluster, voter, "key")


def test_the_backup_continues_after_a_snapshot_record_at_the_end_of_the_wal(tmp_path):
    with swaps.compatible(["apus"], ETCD_BACKUP_TO=f"file://{tmp_path}") as cluster:
        (member,) = cluster.members
        swaps.wait_until_open(member, "3.5")
        swaps.put(member, "key")
        control(cluster, "check")
        cluster.ctl("defrag", check=True)
        until(lambda: list(member.data.glob(f"member/snap/*-{member.status()['raftIndex']:016x}.snap")), 30, "snapshot")
        until(lambda: member.metric("apus_etcd_db_replay_bytes") == 0, 30, "finished export")
        restart(member).wait_ready()
        control(cluster, "check")
        assert len(histories(f"file://{tmp_path}")) == 1


def test_a_learner_is_defragmented_and_does_not_apply_its_auth_file(tmp_path):
    (tmp_path / "auth.yaml").write_text("users: [{name: root, roles: [root]}]")
    with Cluster(["apus"], QUICK) as cluster:
        learner = add_learner(cluster, "site", f"--auth-file={tmp_path}/auth.yaml")
        assert cluster.ctl("user", "list", endpoints=cluster.endpoints[:1], check=True).stdout == ""
        assert "a learner does not apply it" in learner.log_text()
        cluster.ctl("defrag", endpoints=[learner.endpoint], check=True)
