"""What all other tests count on."""

import os
import runpy
import socket
import subprocess
import sys

import pytest
from Faults.injectors import FaultCluster
from Faults.topology import links, roles
from kit import ROOT, Background, Cluster, Crashed, TimedOut, Writer, crashes, poll, until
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


def test_the_example_for_contributors(tmp_path):
    (tmp_path / "example.py").write_text((ROOT / "CONTRIBUTING.md").read_text().split("```python")[1].split("```")[0])
    runpy.run_path(str(tmp_path / "example.py"))["test_writes_survive_the_leader"]()


def test_the_writer_notices_a_lost_key():
    with Cluster(["apus"]) as cluster, Writer(cluster) as writer:
        writer.wait_for(100)
        writer.stop()
        cluster.ctl("del", min(writer.acknowledged), check=True)
        with pytest.raises(AssertionError, match="m1 lost 1 of"):
            writer.expect_kept()


def test_an_error_in_the_background_fails_its_test():
    with pytest.raises(NotImplementedError), Background() as client:
        until(lambda: client.errors)


def test_a_change_is_awaited_at_a_member_that_lags():
    with FaultCluster(3, proxied=True) as cluster:
        leader, (behind, other) = roles(cluster.members)
        with links(cluster, behind, [leader, other], "hold"):
            until(lambda: cluster.ctl("put", "k", "v", endpoints=[leader.endpoint]).returncode == 0, 60)
            with pytest.raises(TimedOut):
                cluster.wait_applied(0.2)
        cluster.wait_applied()
        assert cluster.ctl("get", "k", "--consistency=s", endpoints=[behind.endpoint]).stdout == "k\nv\n"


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
                   env=os.environ | {"PYTHONPATH": str(ROOT / "Tests/Process")}, check=False)
    assert (tmp_path / "tries").read_text().split() == ["alone"] * 3 + ["late"] * 3 + ["wrong"]


SKIPPED_TESTS = """
import pytest

def test_listed():
    pytest.skip("needs the whole suite")

def test_unlisted():
    pytest.skip("no browser")

@pytest.mark.flaky(reruns=1, condition=True)
def test_repeated():
    pytest.skip("no browser")

@pytest.mark.parametrize("sample", [])
def test_without_samples(sample):
    pass
"""


@pytest.mark.parametrize("strict, summary", [("1", "2 failed, 1 skipped, 1 error"), ("", "4 skipped")])
def test_ci_skips_only_for_a_listed_reason(strict, summary, tmp_path):
    (tmp_path / "test_skipped.py").write_text(SKIPPED_TESTS)
    done = subprocess.run([sys.executable, "-m", "pytest", "-p", "conftest"], cwd=tmp_path, capture_output=True, text=True,
                          env=os.environ | {"PYTHONPATH": str(ROOT / "Tests/Process"), "APUS_STRICT_SKIPS": strict}, check=False)
    assert summary in done.stdout and done.returncode == bool(strict)


def test_another_process_never_gets_the_ports_of_this_one():
    ours = free_ports(2)
    everything = f"import kit; print(*kit.free_ports({len(BLOCKS) * len(BLOCKS[0])}))"
    done = subprocess.run([sys.executable, "-c", everything], cwd=ROOT / "Tests/Process",
                          capture_output=True, text=True, check=True)
    theirs = set(map(int, done.stdout.split()))
    assert theirs
    assert theirs.isdisjoint(ours)


def test_threads_that_ask_first_share_one_block():
    script = """
import concurrent.futures, socket, time, kit
bind = socket.socket.bind
socket.socket.bind = lambda *arguments: (time.sleep(0.05), bind(*arguments))
print(*sum(concurrent.futures.ThreadPoolExecutor(2).map(kit.free_ports, [2, 2]), []))
"""
    ports = set(map(int, subprocess.check_output([sys.executable, "-c", script], cwd=ROOT / "Tests/Process").split()))
    assert len(ports) == 4 and any(ports <= set(block) for block in BLOCKS)


def test_a_cluster_that_does_not_start_names_the_member_that_ended():
    cluster = Cluster()
    _, second, third = cluster.members
    with (socket.create_server(("127.0.0.1", second.client_port)), socket.create_server(("127.0.0.1", third.client_port)),
          pytest.raises(AssertionError, match=r"(?s)m[23] ended with 1.*address already in use"), cluster):
        pass
