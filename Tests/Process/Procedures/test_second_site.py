"""A learner at a second site: verifying it, moving to it, recovering from it, and drills."""

import email.utils
import hashlib
import re
import signal
import subprocess
import time

import kit
import pytest
from kit.store_files import damage

from .deployment import FORCE, TIMEOUT, Deployment, NotYet, call, encode, member_list, membership, read
from .procedures import found

BUMP = 10**9
beside_etcd_too = pytest.mark.parametrize("site", ["apus", "etcd35"], indirect=True)


@pytest.fixture
def site(request):
    with Deployment(getattr(request, "param", "apus")) as deployment:
        yield deployment


def add_learner(site, *flags, kind="apus"):
    learner, contact = site.host(site.unique("far")), site.members[0]
    learner.kind = kind
    site.retry(lambda: learner.peer_url in membership(contact)
               or call(contact, "cluster/member/add", peerURLs=[learner.peer_url], isLearner=True))
    site.verify()
    site.configure(learner, [*site.members, learner], "existing")
    learner.flags += flags
    site.boot(learner)
    site.retry(lambda: call(learner, "kv/range", key=encode("x"), serializable=True))
    return learner


def apusctl(site, *words):
    return [kit.APUSCTL, f"--endpoints={','.join(site.endpoints)}", *words]


def run(command, code=0):
    done = subprocess.run(command, capture_output=True, text=True, timeout=2 * TIMEOUT, env={}, check=False)
    assert code in (None, done.returncode), done
    return done.stdout + done.stderr


def verify(site, member, code=0):
    return run(apusctl(site, "member", "verify", member.name, f"--wait={TIMEOUT}s"), code)


def replace(site, old, new, *flags):
    return apusctl(site, "member", "replace", old.name, new.name, f"--wait={TIMEOUT}s", *flags)


def header(site, member):
    return site.retry(lambda: call(member, "kv/range", key=encode("x")))["header"]


def contents(directory):
    return {file: hashlib.sha1(file.read_bytes()).digest() for file in directory.rglob("*") if file.is_file()}


def force(site, member):
    site.crash(member)
    member.flags.append(FORCE)
    site.boot(member)
    member.flags.remove(FORCE)
    for _ in range(30):  # It gets ahead of the others, which a corruption check would take for damage.
        site.put(member, {"data/drill": "1"})


# Drills


@beside_etcd_too
def test_a_forced_learner_does_not_stop_the_voters(site):
    site.flags.append("--experimental-corrupt-check-time=1s")
    found(site)
    learner = add_learner(site)
    verify(site, learner)
    site.supervised.clear()  # Nothing may hide an exit.
    force(site, learner)
    site.observe()
    assert "cluster of its own" in verify(site, learner, 1)
    site.shut_down(learner)
    site.boot(learner)
    site.put(learner, {"data/drill": "2"})
    site.crash(*site.members)
    for member in site.members:
        member.start()
    site.observe()


def test_a_forced_voter_does_not_stop_a_serving_quorum(site):
    found(site)
    site.verify()
    site.members.remove(forced := site.leader(TIMEOUT))
    site.supervised.clear()
    force(site, forced)
    for member in site.members:
        member.wait_log("the cluster does not confirm it", TIMEOUT)
        site.put(member, {"probe": "1"})
        site.expect(member, site.data)
    # Nor later, when the quorum is lost for a while.
    waiting, stalled = site.members
    kit.poll(lambda: site.put(waiting, {"probe": "1"}), 4, interval=0.25)
    stalled.signal(signal.SIGSTOP)
    assert not kit.poll(lambda: waiting.process.poll() is not None, 6)
    stalled.signal(signal.SIGCONT)
    site.expect(waiting, site.data)


# member verify


@beside_etcd_too
def test_verify_finds_a_difference_and_changes_nothing(site):
    found(site, size="2")
    learner = add_learner(site, "--repair-attempts=0")
    site.put(site.members[0], {"treasure": "precious"})
    assert "by hash" in verify(site, learner)
    revision = header(site, site.members[0])["revision"]
    site.retry(lambda: call(site.members[0], "kv/compaction", revision=revision))
    assert "Not compared: the history" in verify(site, learner)
    site.put(site.members[0], {"probe": "1"})
    learner.stop(TIMEOUT)
    assert "does not answer" in run(apusctl(site, "member", "verify", learner.name, "--wait=5s"), 2)
    damage(learner)
    site.boot(learner)
    before = header(site, site.members[0])["revision"]
    assert 'the key "treasure"' in verify(site, learner, 1)
    assert "differs" in run(replace(site, site.members[0], learner), 1)
    assert header(site, site.members[0])["revision"] == before
    assert "alarms" not in site.retry(lambda: call(site.members[0], "maintenance/alarm"))
    site.verify()


# member replace


@beside_etcd_too
def test_a_move_survives_a_kill_at_each_step_and_the_return_of_the_old_site(site):
    found(site)
    first_site = site.members[:]
    for step in ("same data", "Promoted", "Moved"):
        new = add_learner(site)
        old = next(member for member in first_site if member in site.members)
        site.retry(lambda: call(site.leader(TIMEOUT), "maintenance/transfer-leadership", targetID=header(site, old)["member_id"]))
        with subprocess.Popen(replace(site, old, new), stdout=subprocess.PIPE, text=True, env={}) as command:
            any(step in line for line in command.stdout)
            command.kill()
        site.crash(new)
        site.boot(new)
        del site.supervised[old]
        run(replace(site, old, new))
        site.members = [*site.others(old), new]
        assert "is not a member" in run(replace(site, old, new))
        site.verify()
    site.crash(*first_site)
    site.boot(*first_site)
    site.observe()
    for member in first_site:
        with pytest.raises(NotYet):
            read(member)


def test_replace_warns_and_refuses(site):
    found(site)
    old, other, failed = site.members
    new = add_learner(site)
    with subprocess.Popen([kit.APUSCTL, f"--endpoints={old.endpoint}", "watch", "x"], env={}) as watcher:
        try:
            kit.until(lambda: old.metric("etcd_debugging_mvcc_watcher_total"), TIMEOUT)
            plan = run(replace(site, old, new, "--dry-run"))
        finally:
            watcher.kill()
    assert "clients still use m1" in plan and "Would remove m1" in plan
    assert "clients" not in run(replace(site, other, new, "--dry-run"))
    assert "fewer failures" in run(replace(site, old, other), 1)
    assert "member not found" in run(apusctl(site, "member", "re", "404"), 1)  # It still means `remove`.
    assert "name the voter" in run(replace(site, new, old), 128)
    assert "no member is named typo" in run(apusctl(site, "member", "replace", "typo", new.name), 128)
    site.crash(failed)
    site.verify([old, other])
    assert "risk the quorum" in run(replace(site, old, new), 1)
    run(replace(site, failed, new))
    site.members = [old, other, new]
    site.verify()


def test_a_voter_whose_data_differs_is_named_and_replaced(site):
    site.flags.append("--repair-attempts=0")
    found(site)
    old, new = site.members[2], add_learner(site)
    site.put(old, {"treasure": "precious"})
    old.stop(TIMEOUT)
    damage(old)
    site.boot(old)
    site.verify()
    assert "m3 differs" in verify(site, new, 1)
    assert "m3 differs" in verify(site, site.members[0], 1)
    assert "m3 differs" in run(replace(site, old, new))
    site.members = [*site.others(old), new]
    site.verify()


# recover


def test_recover_takes_a_damaged_wal_and_outvoted_data_only_on_request(site):
    site.members = [member := site.host("m1")]
    site.boot(member)
    site.verify()
    member.stop(TIMEOUT)
    (member.data / "member/store/diverged").touch()
    source = member.data.rename(site.folder / "source")
    recover = [kit.APUSUTL, "recover", source, "--data-dir", member.data]
    assert "differed from the majority's" in run(recover, 1)
    (segment,) = source.glob("member/wal/*.wal")
    segment.write_bytes(segment.read_bytes().replace(b"<value of", b"<walue of"))
    report = run([*recover, "--accept-loss"])
    assert "may be missing" in report and "differed from the majority's" in report
    site.boot(member)
    site.verify()


@beside_etcd_too
def test_a_recovery_survives_kills_and_the_return_of_the_first_site(site):
    found(site)
    learner = add_learner(site, "--permanent-learner")
    lease = site.retry(lambda: call(site.members[0], "lease/grant", TTL=3600))["ID"]
    kit.until((learner.data / "member/sync-point").exists, TIMEOUT)
    site.verify()
    verify(site, learner)
    kit.until(lambda: any(list(site.data)[-1].encode() in file.read_bytes() for file in learner.data.glob("member/wal/*.wal")), TIMEOUT)
    site.crash(learner)
    stopped, received, source, target = time.time(), dict(site.data), learner.data, site.folder / "recovered"
    files = contents(source)
    site.verify()
    old = header(site, site.members[0])

    recover = [kit.APUSUTL, "recover", source, "--data-dir"]
    assert "must not change" in run([*recover, source / "inside"], 128)
    run([*recover, site.folder / "drill", "--rehearsal"])
    site.crash(*site.members[1:])
    assert "still answer: m1 " in run([*recover, target], 1)
    site.members[0].signal(signal.SIGSTOP)
    assert "still answer: m1 " in run([*recover, target], 1)
    assert not target.exists()
    site.crash(*site.members)

    # Each run is killed when it has created one more file, until one has finished.
    for count in range(1, 50):
        with subprocess.Popen([*recover, target], env={}) as command:
            kit.until(lambda: command.poll() is not None or len(list(target.rglob("*"))) >= count, TIMEOUT,
                          despite=OSError, interval=0.0005)
            command.kill()
        if (target / "member").exists():
            break
    else:
        pytest.fail("no recovery finished")
    report = run([*recover, site.folder / "again"])
    assert email.utils.parsedate_to_datetime(re.search(r"acknowledged before (.* GMT)", report)[1]).timestamp() <= stopped
    assert contents(source) == files

    learner.data = target
    site.boot(learner)
    site.expect(learner, received)
    new = header(site, learner)
    assert new["cluster_id"] != old["cluster_id"] and int(new["revision"]) > BUMP
    assert int(site.retry(lambda: call(learner, "lease/timetolive", ID=lease))["TTL"]) > 0
    assert "compacted" in site.ctl("get", "x", f"--rev={old['revision']}", endpoints=[learner.endpoint]).stderr

    site.boot(*site.members)
    site.observe()
    site.members, site.data = [learner], received
    site.verify()


@beside_etcd_too
def test_several_members_are_recovered_from_one_voter(site):
    found(site)
    site.verify()
    site.verify(site.members[:1])
    survivor = site.members[0]
    site.shut_down(survivor)
    site.crash(*site.members)
    source = survivor.data.rename(site.folder / "source")
    site.wipe(*site.members)
    for member in site.members:
        recover = [kit.APUSUTL, "recover", source, "--data-dir", member.data, "--name", member.name,
                   "--initial-cluster", member_list(site.members), "--initial-advertise-peer-urls", member.peer_url]
        assert "old cluster's ID" in run([*recover, "--initial-cluster-token", site.token], 128)
        assert "may be older" in run(recover)
        member.kind = "apus"
    site.boot(*site.members)
    site.verify()


# A permanent learner


@beside_etcd_too
def test_a_permanent_learner_reports_its_lag_and_is_not_to_be_promoted(site):
    found(site, size="2")
    learner = add_learner(site)
    kit.until(lambda: "member promote" in run(apusctl(site, "doctor"), None), TIMEOUT)
    site.crash(learner)
    learner.flags.append("--permanent-learner")
    site.boot(learner)
    kit.until((learner.data / "member/sync-point").exists, TIMEOUT)
    verify(site, learner)
    assert "member promote" not in run(apusctl(site, "doctor"), None)
    site.crash(*site.members)
    kit.until(lambda: learner.metric("apus_learner_lag_seconds") >= 3, TIMEOUT, interval=0.3)
    site.boot(*site.members)
    kit.until(lambda: learner.metric("apus_learner_lag_seconds") < 3, TIMEOUT, interval=0.3)
