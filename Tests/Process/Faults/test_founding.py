"""A founder that was emptied does not return under its ID."""

import shutil
import time

from .injectors import FaultCluster


def test_an_emptied_founder_is_refused_after_it_has_run_alone_without_pre_votes():
    with FaultCluster(3, flags=["--pre-vote=false"]) as cluster:
        emptied, *others = cluster.members
        for member in cluster.members:
            member.stop()
        shutil.rmtree(emptied.data)
        emptied.start()
        emptied.wait_log("candidate at term")
        time.sleep(2)  # for the sync of its vote
        emptied.stop()
        for member in others:
            member.start()
        for member in others:
            member.wait_ready()
        assert emptied.start().process.wait(15) == 1
        assert "has already been bootstrapped" in emptied.log_since_start()
