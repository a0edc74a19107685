"""What all other tests count on."""

import os
import socket
import subprocess
import sys

import pytest
from kit import ROOT, Cluster, Crashed, crashes, poll, until
from kit.ports import BLOCKS, free_ports


def test_a_timeout_fails_until_but_not_poll():
    with pytest.raises(AssertionError, match="no leader within 0.01 s:\nthe log"):
        until(lambda: False, 0.01, "leader", details=lambda: "the log")
    assert poll(lambda: False, 0.01) is None
    assert poll(lambda: {}["key"], 0.01, despite=(KeyError,)) is None
    with pytest.raises(KeyError):
        poll(lambda: {}["key"], 0.01)


@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_crash_that_no_assertion_notices_fails_its_test(is_restarted):
    with pytest.raises(Crashed, match="m1 ended with SIGILL"), Cluster(["apus"]) as cluster:
        member = cluster.members[0]
        crashes.plant(member.process)
        if is_restarted:
            member.start()


FAILING_TESTS = """
import subprocess, pytest
from kit import PROGRAMS

@pytest.mark.parametrize("kind", ["etcd35"])
@pytest.mark.parametrize("case", ["alone", "late", "wrong"])
def test(kind, case):
    print(case, file=open("tries", "a"))
    for each in [kind] if case == "alone" else [kind, "apus"]:
        subprocess.run([str(PROGRAMS[each]), "--version"])
    raise AssertionError("context deadline exceeded" if case == "late" else "a key is missing")
"""


def test_only_runs_of_etcd_and_unanswered_calls_are_repeated(tmp_path):
    (tmp_path / "test_failing.py").write_text(FAILING_TESTS)
    subprocess.run([sys.executable, "-m", "pytest", "-p", "System.conftest", f"--basetemp={tmp_path}/base"], cwd=tmp_path,
                   env=os.environ | {"PYTHONPATH": str(ROOT / "Tests")}, check=False)
    assert (tmp_path / "tries").read_text().split() == ["alone"] * 3 + ["late"] * 3 + ["wrong"]


def test_another_process_never_gets_the_ports_of_this_one():
    ours = free_ports(2)
    everything = f"import kit; print(*kit.free_ports({len(BLOCKS) * len(BLOCKS[0])}))"
    done = subprocess.run([sys.executable, "-c", everything], cwd=ROOT / "Tests",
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
