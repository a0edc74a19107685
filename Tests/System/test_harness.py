"""What all other tests count on."""

import pathlib
import socket
import subprocess
import sys

import pytest
from harness import Cluster, poll, until
from ports import BLOCKS, free_ports


def test_a_timeout_fails_until_but_not_poll():
    with pytest.raises(AssertionError, match="no leader within 0.01 s:\nthe log"):
        until(lambda: False, 0.01, "leader", details=lambda: "the log")
    assert poll(lambda: False, 0.01) is None
    assert poll(lambda: {}["key"], 0.01, despite=(KeyError,)) is None
    with pytest.raises(KeyError):
        poll(lambda: {}["key"], 0.01)


def test_another_process_never_gets_the_ports_of_this_one():
    ours = free_ports(2)
    everything = f"import ports; print(*ports.free_ports({len(BLOCKS) * len(BLOCKS[0])}))"
    done = subprocess.run([sys.executable, "-c", everything], cwd=pathlib.Path(__file__).parent,
                          capture_output=True, text=True, check=True)
    theirs = set(map(int, done.stdout.split()))
    assert theirs
    assert theirs.isdisjoint(ours)


def test_a_cluster_that_does_not_start_names_the_member_that_ended():
    cluster = Cluster()
    _, second, third = cluster.members
    with (socket.create_server(("127.0.0.1", second.client_port)), socket.create_server(("127.0.0.1", third.client_port)),
          pytest.raises(AssertionError, match=r"(?s)m[23] ended with 1.*address already in use"), cluster):
        pass
