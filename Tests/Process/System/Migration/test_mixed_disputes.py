"""Requests that some releases of etcd apply and others refuse. Apus refuses them, and notices if an etcd has not."""

import signal
import threading

import grpc
import pytest
from kit import Cluster, protos
from kit.diagnosis import doctor
from kit.swaps import ETCDS, checks_during_alarms, compatible, minor_version, rpc, wait_for_version, wait_until_open
from kit.users import ROOT, enable, jwt_flag, login, post

from .mixed_clusters import until

DISPUTED = "releases of etcd apply this entry differently"
FLAGS = ["--bcrypt-cost=4"]


def fill_and_raise_alarm(cluster):
    voters = [cluster.members[0].endpoint]
    cluster.ctl("put", "secret", "v", endpoints=voters, check=True)
    enable(cluster, endpoints=voters)
    rpc(cluster.members[0], "Maintenance.Alarm", protos.load().rpc.AlarmRequest(action="ACTIVATE", alarm="NOSPACE"), "rootpw")
    cluster.wait_applied()


def has_secret(member):
    return rpc(member, "KV.Range", protos.load().rpc.RangeRequest(key=b"secret"), "rootpw").count == 1


def alarms(member):
    listed = rpc(member, "Maintenance.Alarm", protos.load().rpc.AlarmRequest(), "rootpw").alarms
    return {alarm.memberID for alarm in listed if alarm.alarm == protos.load().rpc.CORRUPT}


def integrity(cluster):
    return str(doctor(cluster, *ROOT)[1]["integrity"]["findings"])


@pytest.mark.parametrize("kind", ETCDS)
def test_a_deletion_without_a_login_during_an_alarm(kind):
    with Cluster((kind, "apus", "apus"), flags=FLAGS) as cluster:
        etcd, *ours = cluster.members
        fill_and_raise_alarm(cluster)
        assert "user name is empty" in str(post(ours[0], "kv/deleterange", key=b"secret"))
        assert has_secret(etcd), "Apus has proposed it"

        post(etcd, "kv/deleterange", key=b"secret")
        assert all(map(has_secret, ours))
        if checks_during_alarms(kind):
            assert has_secret(etcd)
            if minor_version(kind) == "3.5":
                ours[0].wait_log("the voters have this member's keys")
            assert not alarms(ours[0])
        else:
            ours[0].wait_log(DISPUTED)
            assert until(lambda: alarms(ours[0]), 30) == {0}
            assert "the keys differ" in integrity(cluster)


def test_doctor_finds_a_role_that_only_etcd_has_granted():
    with Cluster(("etcd35", "apus", "apus"), flags=FLAGS) as cluster:
        etcd, ours, _ = cluster.members
        fill_and_raise_alarm(cluster)
        assert "code" not in post(etcd, "auth/user/grant", user="app", role="root")
        ours.wait_log("to compare users and roles")
        assert "the users and roles differ" in integrity(cluster)
        assert not alarms(ours)


def test_a_learner_that_differs_raises_no_alarm():
    with Cluster(("etcd35",), flags=FLAGS) as cluster:
        etcd = cluster.members[0]
        learner = cluster.add("apus", "learner", learner=True)
        learner.wait_ready()
        fill_and_raise_alarm(cluster)
        post(etcd, "kv/deleterange", key=b"secret")
        learner.wait_log("this member's keys differ")
        assert not alarms(etcd)


@pytest.mark.parametrize("kind", ETCDS)
def test_a_takeover_replays_no_deletion_that_etcd_has_refused(kind):
    """A refused entry changes nothing, so etcd does not commit its index, and the entry is replayed."""
    with Cluster((kind,), flags=FLAGS) as cluster:
        member = cluster.members[0]
        fill_and_raise_alarm(cluster)
        member.stop()
        member.start()
        until(lambda: has_secret(member), 30)
        with pytest.raises(grpc.RpcError, match="user name is empty"):
            rpc(member, "KV.DeleteRange", protos.load().rpc.DeleteRangeRequest(key=b"secret"))
        member.kill()
        member.kind = "apus"
        member.start()
        until(lambda: rpc(member, "Auth.AuthStatus", protos.load().rpc.AuthStatusRequest()), 30)
        assert has_secret(member)


def test_a_takeover_catches_up_by_the_rules_of_the_other_members():
    """etcd 3.5.1 needs no read permission for `prev_kv` in a transaction."""
    with Cluster(("etcd35",) * 3, flags=FLAGS) as cluster:
        wait_for_version(cluster.members[0], "3.5")
        enable(cluster)
        cluster.ctl(*ROOT, "role", "grant-permission", "app", "write", "secret", check=True)
        leader, swapped = cluster.leader(), cluster.followers()[0]
        swapped.stop()
        put = {"request_put": {"key": b"secret", "prev_kv": True}}
        assert post(leader, "kv/txn", login(leader.endpoint), success=[put])["succeeded"]
        swapped.kind = "apus"
        swapped.start().wait_log("the voters have this member's keys")
        assert has_secret(swapped) and not alarms(swapped)


def test_keys_that_differ_at_equal_revisions_raise_the_alarm():
    """Only the etcd that receives it refuses a transaction with an impossible range. Its next deletion evens the revisions."""
    with Cluster(("etcd35", "etcd35", "apus"), flags=FLAGS) as cluster:
        receiver, _, ours = cluster.members
        wait_for_version(ours, "3.5")
        cluster.ctl("put", "k", "v", check=True)
        cluster.wait_applied()
        cluster.move_leader(receiver)
        ours.signal(signal.SIGSTOP)
        delete, read = {"request_delete_range": {"key": b"k"}}, {"request_range": {"key": b"k", "revision": 99}}
        assert "future revision" in str(post(receiver, "kv/txn", success=[read, delete]))
        post(receiver, "kv/put", key=b"other")
        post(receiver, "kv/deleterange", key=b"k")
        ours.signal(signal.SIGCONT)
        ours.wait_log("this member's keys differ", 40)
        until(lambda: "CORRUPT" in cluster.ctl("alarm", "list").stdout)


def test_a_member_that_has_applied_more_raises_the_alarm_after_one_write(tmp_path):
    """An etcd 3.5.1 that was down refuses the outdated login that the other etcd has accepted during an alarm."""
    with Cluster(("etcd35", "etcd35", "apus"), flags=[*FLAGS, jwt_flag(tmp_path)]) as cluster:
        etcd, absent, ours = cluster.members
        wait_for_version(ours, "3.5")
        for key in ("app/k", "other"):
            cluster.ctl("put", key, "v", check=True)
        fill_and_raise_alarm(cluster)
        outdated = login(ours.endpoint)
        rpc(ours, "Auth.RoleAdd", protos.load().rpc.AuthRoleAddRequest(name="new"), "rootpw")
        absent.stop()
        until(lambda: has_secret(etcd), 60)
        assert post(etcd, "kv/deleterange", outdated, key=b"app/k")["deleted"] == "1"
        absent.start()
        until(lambda: has_secret(absent), 60)
        rpc(etcd, "KV.DeleteRange", protos.load().rpc.DeleteRangeRequest(key=b"other"), "rootpw")
        assert until(lambda: alarms(ours), 120) == {0}


def test_an_outdated_login_deletes_at_all_members_or_at_none(tmp_path):
    """During an alarm, etcd 3.5.1 accepts it until it restarts."""
    with Cluster(("etcd35", "apus", "apus"), flags=[*FLAGS, jwt_flag(tmp_path)]) as cluster:
        etcd, ours, _ = cluster.members
        wait_for_version(ours, "3.5")
        for key in ("app/before", "app/after"):
            cluster.ctl("put", key, "v", check=True)
        fill_and_raise_alarm(cluster)
        outdated = login(ours.endpoint)
        rpc(ours, "Auth.RoleAdd", protos.load().rpc.AuthRoleAddRequest(name="new"), "rootpw")
        ours.stop()
        ours.start().wait_ready()
        until(lambda: has_secret(etcd), 60)
        assert post(etcd, "kv/deleterange", outdated, key=b"app/before")["deleted"] == "1"
        etcd.stop()
        etcd.start()
        until(lambda: has_secret(etcd), 60)
        assert "old" in str(post(etcd, "kv/deleterange", outdated, key=b"app/after"))
        for member in cluster.members:
            found = rpc(member, "KV.Range", protos.load().rpc.RangeRequest(key=b"app/", range_end=b"app0"), "rootpw")
            assert [pair.key for pair in found.kvs] == [b"app/after"], member.name


def test_etcd_repeats_the_deletions_that_have_raced_a_change_of_roles():
    cluster = compatible(("apus",) * 3, "3.5")
    cluster.flags = FLAGS
    with cluster:
        first, second, back = cluster.members
        wait_for_version(first, "3.5")
        keys = [b"app/%d" % number for number in range(20)]
        for key in keys:
            rpc(first, "KV.Put", protos.load().rpc.PutRequest(key=key))
        fill_and_raise_alarm(cluster)
        # The restart exports the alarm, with which etcd checks permissions from its start.
        wait_until_open(back, "3.5")
        back.stop()
        back.start().wait_ready()
        wait_until_open(back, "3.5")
        back.stop()
        until(lambda: has_secret(first), 60)
        app, root = login(first.endpoint), login(first.endpoint, "root", "rootpw")
        changes = threading.Thread(target=lambda: [post(second, "auth/role/add", root, name=f"r{number}") for number in range(40)])
        changes.start()
        kept = {key for key in keys if not post(first, "kv/deleterange", app, key=key).get("deleted")}
        changes.join()
        back.kind = "etcd35"
        back.start()
        found = until(lambda: rpc(back, "KV.Range", protos.load().rpc.RangeRequest(key=b"app/", range_end=b"app0"), "rootpw"), 60)
        assert {pair.key for pair in found.kvs} == kept != set(keys)
