"""A founder that was emptied does not return under its ID."""

import shutil
import time

import grpc
import pytest
from kit import protos
from kit.client import Client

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


def test_a_founder_that_is_not_listed_yet_does_not_respond_before_its_sync():
    """An early response would let it acknowledge writes before its peers could refuse it when emptied."""
    with FaultCluster(3, shimmed=True) as cluster:
        new, *others = cluster.members
        for member in cluster.members:
            member.stop()
            shutil.rmtree(member.data)
        new.start().wait_log("starting local member")
        new.disk(("sync", "/wal/", "delay", 60_000, -1))
        for member in others:
            member.start()
        for member in others:
            member.wait_ready()
        new.wait_log("elected leader")
        leader = cluster.leader()
        client = Client(protos.load(), leader.endpoint)
        client.get(b"k", timeout=10)
        next(member for member in others if member is not leader).kill()
        with pytest.raises(grpc.RpcError):
            client.get(b"k", timeout=1)
        new.kill()
