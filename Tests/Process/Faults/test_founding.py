"""A founder that crashes in its first moments can start again."""

import contextlib
import time

from kit import until

from .injectors import FaultCluster


def test_a_founder_that_has_stored_nothing_from_its_leader_starts_again():
    """Under an etcd leader, a proposal does not wait for the sync of the term."""
    with contextlib.ExitStack() as stack:
        cluster = FaultCluster(3, shimmed=True, kinds=("etcd35", "etcd35", "apus"))
        stack.push(cluster.__exit__)
        *others, founder = cluster.members
        founder.start()
        until(lambda: "added remote peer" in founder.log_text(), 30)
        founder.disk(("write", "/wal/", "delay", 60_000, -1))
        founder.pause()
        for member in others:
            member.start()
        for member in others:
            member.wait_ready()
        founder.resume()
        until(lambda: "elected leader" in founder.log_text(), 30)
        time.sleep(1)  # for an announcement that would come too early
        founder.kill()
        founder.disk()
        founder.start().wait_ready()
        cluster.ctl("put", "key", "value", endpoints=[founder.endpoint], check=True)
