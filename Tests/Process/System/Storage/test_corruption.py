"""A member whose data is not the cluster's: found, named, and what goes on meanwhile."""

import json
import re
import time

import pytest
from kit import Cluster, until
from kit.damaged_members import stand_in
from kit.store_files import damage
from kit.users import post

CORRUPT = "etcdserver: corrupt cluster"


def fill(cluster):
    for index in range(5):
        cluster.ctl("put", f"k{index}", f"precious {index}", check=True)


def restart_damaged(cluster, member):
    member.stop()
    damage(member)
    member.start()


def wait_alarm(cluster, seconds=20):
    lines = until(lambda: text if "CORRUPT" in (text := cluster.ctl("alarm", "list", check=True).stdout) else None,
                  seconds, "alarm", interval=0.1)
    return sorted(int(each) for each in re.findall(r"memberID:(\d+)", lines))


def member_id(member):
    return member.status()["header"]["member_id"]


def writes_after_disarming(cluster, damaged_id):
    """False if the next check, which comes within a second, was quicker than the put."""
    disarmed = cluster.ctl("alarm", "disarm", check=True).stdout
    assert f"memberID:{damaged_id} alarm:CORRUPT" in disarmed
    done = cluster.ctl("put", "k", "v")
    assert done.returncode == 0 or CORRUPT in done.stderr
    return done.returncode == 0


@pytest.mark.parametrize("victim", ["leader", "follower"])
def test_the_periodic_check_finds_it(victim):
    with Cluster(("apus",) * 3, flags=["--corrupt-check-time=1s", "--repair-attempts=0"]) as cluster:
        fill(cluster)
        leader = cluster.leader()
        leader.wait_log("finished peer corruption check")
        assert '"number-of-peers-checked":2' in leader.log_text()
        assert cluster.ctl("alarm", "list", check=True).stdout == ""
        damaged = leader if victim == "leader" else cluster.followers()[0]
        damaged_id = member_id(damaged)
        restart_damaged(cluster, damaged)
        damaged.wait_ready()
        if victim == "leader":
            cluster.ctl("move-leader", f"{damaged_id:x}")
        assert wait_alarm(cluster) == [damaged_id]
        for member in cluster.members:
            one = [member.endpoint]
            assert CORRUPT in cluster.ctl("put", "k", "v", endpoints=one).stderr
            assert CORRUPT in cluster.ctl("del", "k0", endpoints=one).stderr
            assert CORRUPT in cluster.ctl("lease", "grant", "60", endpoints=one).stderr
            assert CORRUPT in cluster.ctl("compact", "2", endpoints=one).stderr
            assert cluster.ctl("get", "k4", endpoints=one, check=True).stdout == "k4\nprecious 4\n"
        # The member is replaced by one that learns everything anew; here, its peers' data.
        assert any(writes_after_disarming(cluster, damaged_id) for _ in range(5))
        # It is still there, so it is found again.
        assert wait_alarm(cluster) == [damaged_id]


def test_a_disarmed_alarm_returns_until_the_keys_are_equal():
    """No periodic check runs here that could raise it again."""
    with Cluster(flags=["--heartbeat-interval=50", "--election-timeout=500", "--repair-attempts=0", "--hash-check-interval=0"]) as cluster:
        fill(cluster)
        damaged, other = cluster.followers()
        damaged_id = member_id(damaged)
        restart_damaged(cluster, damaged)
        damaged.wait_ready()
        post(other, "maintenance/alarm", action="ACTIVATE", alarm="CORRUPT", memberID=damaged_id)
        time.sleep(2)  # Members look at the alarms once per election timeout.
        cluster.ctl("alarm", "disarm", check=True)
        assert wait_alarm(cluster) == [damaged_id]
        cluster.remove(damaged.name, endpoints=[other.endpoint])
        cluster.ctl("alarm", "disarm", check=True)
        other.wait_log("the voters have this member's keys", 60)
        cluster.ctl("put", "k", "v", check=True)


@pytest.mark.parametrize("last_answer", [(400, "future revision"), (200, {"hash": 1, "compact_revision": -1})],
                         ids=["behind", "different"])
def test_checks_and_writes_continue_if_a_member_is_removed_during_a_check(last_answer):
    with Cluster(flags=["--corrupt-check-time=300ms", "--strict-reconfig-check=false"]) as cluster:
        gone, other = cluster.followers()

        def answer(_):
            cluster.remove(gone.name, endpoints=[cluster.leader().endpoint])
            return last_answer

        def checks():
            return sum(each.log_text().count("finished peer corruption check") for each in cluster.members)

        with stand_in(gone, "/members/hashkv", answer):
            until(lambda: cluster.former, 30, "removal")
            before = checks()
            until(lambda: checks() >= before + 2, 30, "further checks")
        cluster.ctl("put", "k", "v", endpoints=[other.endpoint], check=True)


def test_old_spelling_and_no_false_alarm_under_load():
    flags = ["--experimental-corrupt-check-time=300ms"]
    with Cluster(("apus",) * 3, flags=flags) as cluster:
        leader = cluster.leader()
        for index in range(150):
            cluster.ctl("put", f"k{index % 7}", str(index), check=True)
            if index % 40 == 39:
                cluster.ctl("compact", str(leader.status()["header"]["revision"] - 3), check=True)
        assert cluster.ctl("alarm", "list", check=True).stdout == ""
        assert leader.log_text().count("finished peer corruption check") > 3


def test_the_check_of_compactions_finds_it():
    flags = ["--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s"]
    with Cluster(("apus",) * 3, flags=flags) as cluster:
        fill(cluster)
        leader = cluster.leader()
        cluster.ctl("compact", "3", check=True)
        leader.wait_log("finished compaction hash check")
        damaged = cluster.followers()[0]
        damaged_id = member_id(damaged)
        restart_damaged(cluster, damaged)
        damaged.wait_ready()
        cluster.ctl("compact", "5", check=True)
        assert wait_alarm(cluster) == [damaged_id]


def test_a_compaction_leaves_the_hash_of_its_revision_as_it_was():
    """Before, while it runs and after it, also on a member that was killed meanwhile: so the leader can compare it."""
    flags = ["--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s"]
    with Cluster(("apus",) * 3, flags=flags) as cluster:
        slow, leader = cluster.followers()[0], cluster.leader()
        slow.stop()
        slow.flags = ["--compaction-batch-limit=1", "--compaction-sleep-interval=1h"]
        slow.start().wait_ready()
        for index in range(10):
            cluster.ctl("put", "k", str(index), check=True)

        def hashes():
            rows = cluster.ctl("endpoint", "hashkv", "--cluster", "--rev=6", "-w", "json", check=True).stdout
            return {(row["HashKV"]["hash"], row["HashKV"]["compact_revision"]) for row in json.loads(rows)}

        before = hashes()
        assert len(before) == 1
        cluster.ctl("compact", "6", check=True)
        assert hashes() == before
        slow.kill()
        assert "finished scheduled compaction" not in slow.log_since_start()
        slow.flags = []
        slow.start().wait_log("finished scheduled compaction")
        slow.wait_ready()
        assert hashes() == before
        leader.wait_log('"finished compaction hash check","revision":6')
        assert cluster.ctl("alarm", "list", check=True).stdout == ""


@pytest.mark.parametrize(
    "flag", ["--feature-gates=InitialCorruptCheck=true", "--experimental-initial-corrupt-check"])
def test_the_check_at_start_refuses(flag):
    with Cluster(("apus",) * 3, flags=[flag]) as cluster:
        fill(cluster)
        member = cluster.followers()[0]
        member.stop()
        member.start().wait_ready()
        assert "initial corruption checking passed; no corruption" in member.log_since_start()
        restart_damaged(cluster, member)
        assert member.process.wait(20) == 1
        log = member.log_since_start()
        assert "checkInitialHashKV failed" in log
        assert "found data inconsistency with peers" in log
        assert "ready to serve client requests" not in log


def test_the_check_at_start_passes_over_the_unreachable():
    with Cluster(("apus",) * 3, flags=["--feature-gates=InitialCorruptCheck=true"]) as cluster:
        fill(cluster)
        for member in cluster.members:
            member.kill()
        for member in cluster.members:
            member.start()
        for member in cluster.members:
            member.wait_ready()
        assert cluster.ctl("get", "k4", check=True).stdout == "k4\nprecious 4\n"


def test_etcd_compares_with_apus():
    """An etcd leader finds the hashes of Apus members equal to its own, compacted or not."""
    flags = ["--experimental-corrupt-check-time=1s", "--experimental-initial-corrupt-check"]
    with Cluster(("etcd35", "apus", "apus"), flags=flags) as cluster:
        fill(cluster)
        cluster.ctl("del", "k1", check=True)
        cluster.ctl("compact", "5", check=True)
        etcd = cluster.members[0]
        if cluster.leader() is not etcd:
            cluster.ctl("move-leader", f"{member_id(etcd):x}", check=True)
        # The first check may have begun before the compaction, and the second raises its alarm in the background.
        checked = "finished peer corruption check"
        before = etcd.log_text().count(checked)
        until(lambda: etcd.log_text().count(checked) >= before + 3, 30, "three checks")
        assert cluster.ctl("alarm", "list", check=True).stdout == ""
        assert '"number-of-peers-checked":2' in etcd.log_text()
