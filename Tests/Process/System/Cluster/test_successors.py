"""Neither the leadership nor a vote goes to a member that is not ready for it."""

import re
import shutil

from kit import Cluster, fill_disk, until
from kit.damaged_members import get

QUICK = ["--heartbeat-interval=50", "--election-timeout=500"]


def test_a_member_with_a_full_disk_is_not_given_the_leadership(disk):
    cluster = Cluster(flags=QUICK)
    preferred, second, third = cluster.members
    preferred.data, preferred.flags, second.flags = disk / "data", ["--leader-priority=3"], ["--leader-priority=2"]
    # Otherwise it could hand over by itself, before the test moves the leadership.
    preferred.flags.append("--leader-handover=false")
    with cluster:
        until(lambda: cluster.leader() is preferred, 60)
        fill_disk(disk)
        preferred.wait_log("its disk is nearly full")
        cluster.ctl("move-leader", f"{cluster.listed()[third.name]['ID']:x}", endpoints=[preferred.endpoint], check=True)
        until(lambda: cluster.leader() is second, 60)

        (disk / "ballast").unlink()
        until(lambda: cluster.leader() is preferred, 60)


def test_a_successor_starts_as_a_learner_although_the_limit_is_reached():
    with Cluster(flags=["--membership=auto", *QUICK]) as cluster:
        cluster.ctl("put", "key", "value", check=True)
        leader, lost = cluster.leader(), cluster.followers()[0]
        cluster.add("apus", "standby", learner=True).wait_ready()
        lost.kill()
        shutil.rmtree(lost.data)
        lost.start().wait_ready(60)
        until(lambda: get(lost, "key") == "value", 60)
        changes = re.findall(r'"change":"(add|promote)".*"is-learner":(\w+)', "".join(m.log_text() for m in cluster.members))
        assert set(changes) == {("add", "true"), ("promote", "true")}
        assert cluster.listed([leader.endpoint])["standby"]["isLearner"]
