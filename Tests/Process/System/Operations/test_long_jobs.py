"""Long jobs report their progress, and the commands that start them wait for their end."""

import json
import subprocess
import time

from kit import APUSCTL, Cluster, until
from kit.diagnosis import doctor
from kit.relay import slow_joiner
from kit.slow_syncs import SlowSyncs


def test_a_joiner_reports_its_snapshot():
    with slow_joiner() as (cluster, joiner):
        leader = cluster.members[0]

        def finding():
            return " ".join(json.dumps(each) for each in doctor(cluster, "--keys=false")[1]["members"]["findings"])

        assert "has never started" in finding()
        joiner.start().wait_log("receiving database snapshot")
        assert "it is receiving a snapshot (" in (text := finding()) and "% done" in text and "remove" not in text
        assert leader.metric('apus_long_job_seconds{kind="send"') > 0

        joiner.wait_log('"msg":"receiving a snapshot"')
        line = json.loads(next(line for line in joiner.log_text().splitlines() if '"msg":"receiving a snapshot"' in line))
        assert 0 < line["received-bytes"] < line["total-bytes"] and line["total-bytes"] > 6_000_000

        cluster.proxy.limit_snapshots(0)
        joiner.wait_ready()
        until(lambda: leader.metric("apus_long_jobs") == joiner.metric("apus_long_jobs") == 0, what="end of all jobs")


def test_defrag_outlasts_the_default_timeout():
    with Cluster(["apus"], flags=[f"--quota-backend-bytes={32 << 30}"]) as cluster:
        member = cluster.members[0]
        assert "exceeds the maximum" not in member.log_text()
        member.stop()
        # Each sync from now on waits until this time, so the delay is the same whichever comes first.
        release = [0.0]
        SlowSyncs(member.start, lambda: max(0, release[0] - time.monotonic()))
        member.wait_ready()
        release[0] = time.monotonic() + 6.5
        done = subprocess.run([APUSCTL, "--endpoints", member.endpoint, "defrag"], capture_output=True, text=True,
                              timeout=60, check=False)
        assert done.returncode == 0 and time.monotonic() > release[0], done.stderr
