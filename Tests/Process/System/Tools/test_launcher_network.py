"""The launcher's network faults, `wait`, and roles while a member is out."""

import contextlib
import json
import os
import socket
import subprocess
import time

import pytest
from kit import until
from kit.local_cluster import ENVIRONMENT, LAUNCHER, Local, apusctl, fetch
from kit.paths import PROGRAMS


def must(local, *words):
    done = local.run(*words, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def logs(local):
    return "".join(file.read_text() for file in local.folder.glob("data/*.log"))


def refusal(local, *words):
    done = local.run(*words)
    assert done.returncode != 0, done.stdout
    return done.stderr


@pytest.fixture(scope="module")
def shared():
    with contextlib.closing(Local(extra="network: relayed")) as local:
        yield local.start()


@pytest.fixture
def relayed(shared):
    must(shared, "heal")
    must(shared, "wait", "--all")
    return shared


@pytest.mark.parametrize("server", ["apus", "etcd35"])
def test_an_isolated_leader_answers_with_old_data_until_it_is_healed(server):
    with contextlib.closing(Local(extra="network: relayed\ntls: auto")) as local:
        rows = local.start("--apus", str(PROGRAMS[server])).status()
        folder = local.folder / "data/pki/clients/root"

        def at(name, *words):
            return apusctl(local, f"--cacert={folder}/client-ca.pem", f"--cert={folder}/client.pem", f"--key={folder}/client.key", *words,
                           endpoints=rows[name]["client-url"]).stdout

        old = must(local, "isolate", "leader").split()[0]
        fault = f"{old} cut off from the other members"
        assert must(local, "status").endswith(f"Network: {fault}\n")
        assert json.loads(must(local, "status", "-o", "json"))["network-faults"] == [fault]
        must(local, "wait")
        until(lambda: at(min(set(rows) - {old}), "put", "key", "new") == "OK\n", 90, "write at the majority")
        local.wait_status(lambda rows: rows[old]["role"] == "no leader", 60)
        assert "kvs" not in json.loads(at(old, "get", "key", "--consistency=s", "-w", "json"))
        assert f"launcher heal {old}" in refusal(local, "heal", "leader")
        must(local, "heal", old)
        until(lambda: at(old, "get", "key") == "key\nnew\n", 90, "read at the healed member")
        assert "refuses new ones" not in logs(local), "a cut must not look like a crash"


@pytest.mark.parametrize("fault", [["isolate"], ["delay", "1h"]], ids=" ".join)
def test_a_fault_holds_the_bytes_of_clients_without_losing_them(relayed, fault):
    with socket.create_connection(("127.0.0.1", relayed.ports[0]), 0.5) as client:
        must(relayed, *fault, "m1", "--clients")
        client.sendall(b"GET /version HTTP/1.0\r\n\r\n")
        must(relayed, "wait", "--all")
        assert "etcdserver" in fetch(f"http://127.0.0.1:{relayed.ports[2]}/version")
        with pytest.raises(TimeoutError):
            client.recv(1)
        must(relayed, "heal")
        client.settimeout(60)
        assert b"etcdserver" in client.makefile("rb").read()


def test_a_delay_delivers_more_than_its_queue_holds(relayed):
    must(relayed, "delay", "5ms", "--all")
    for number in range(50):
        assert apusctl(relayed, "put", f"large/{number:02}", str(number % 10) * 120_000).stdout == "OK\n"
    must(relayed, "delay", "100ms", "--all", "--clients")
    values = apusctl(relayed, "get", "--prefix", "large/", "--print-value-only").stdout.split()
    assert values == [str(number % 10) * 120_000 for number in range(50)]


def test_a_partition_outlasts_a_restart(relayed):
    assert "two sides" in refusal(relayed, "partition", "m1", "--from", "m1")
    must(relayed, "partition", "m1", "m2")
    must(relayed, "kill", "m3")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", relayed.ports[4]))
    assert "cut off from: m1, m2" in must(relayed, "restart", "m3")
    must(relayed, "wait")
    must(relayed, "partition", "m1", "--from", "m2")
    assert "m1 cut off from m2" in refusal(relayed, "wait", "--timeout", "1")
    relayed.wait_status(lambda rows: rows["m1"]["role"] == rows["m2"]["role"] == "no leader", 60)


@pytest.mark.parametrize("fault, remedy", [("kill", "restart"), ("pause", "resume")])
def test_a_role_that_would_hit_a_healthy_member_is_refused(relayed, fault, remedy):
    name = must(relayed, fault, "leader").split()[0]
    pids = relayed.pids()
    for verb in (remedy, "replace"):
        assert f"launcher {remedy} {name}" in refusal(relayed, verb, "leader")
    assert relayed.pids() == pids
    must(relayed, remedy, name)


@pytest.mark.extended
def test_a_long_isolation_leaves_the_majority_alone(relayed):
    must(relayed, "isolate", "leader")
    must(relayed, "wait")
    time.sleep(15)  # The members give up their connections, and begin to dial again.
    elections = logs(relayed).count("became leader")
    descriptors = len(os.listdir(f"/proc/{relayed.process.pid}/fd"))
    time.sleep(30)
    assert sorted(row["role"] for row in relayed.status().values()) == ["follower", "leader", "no leader"]
    assert logs(relayed).count("became leader") == elections > 0
    assert len(os.listdir(f"/proc/{relayed.process.pid}/fd")) < descriptors + 20


@pytest.mark.extended
def test_an_added_member_is_relayed_too(relayed):
    must(relayed, "add", "m4")
    must(relayed, "isolate", "m4")
    relayed.wait_status(lambda rows: rows["m4"]["role"] == "no leader", 60)
    must(relayed, "remove", "m4")
    assert "Network" not in must(relayed, "status")


def test_a_direct_cluster_is_awaited_refuses_faults_and_stops_by_its_file():
    with contextlib.closing(Local(1)) as local:
        assert "no launcher is running" in refusal(local, "wait", "--timeout", "1")
        with subprocess.Popen([LAUNCHER, "wait"], cwd=local.folder, env=ENVIRONMENT) as waiter:
            local.start()
        assert waiter.returncode == 0
        assert f"--listen-client-urls=http://127.0.0.1:{local.ports[0]}" in (local.folder / "data/m1.log").read_text()
        assert "add `network: relayed`" in refusal(local, "isolate", "m1")
        local.write("network: relayed")
        assert "`network` has changed" in refusal(local, "restart", "m1")
        must(local, "stop", "cluster.conf")
        assert local.process.wait(60) == 0


def test_a_cut_is_silent_for_a_client_that_has_finished_sending(relayed):
    must(relayed, "isolate", "m1", "--clients")
    with socket.create_connection(("127.0.0.1", relayed.ports[0]), 0.5) as client:
        client.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
        client.shutdown(socket.SHUT_WR)
        with pytest.raises(TimeoutError):
            client.recv(1)
        must(relayed, "heal")
        client.settimeout(60)
        assert client.recv(12) == b"HTTP/1.1 200"


def test_one_command_undoes_every_fault(relayed):
    old = must(relayed, "isolate", "leader").split()[0]
    must(relayed, "wait")
    terms = {name: row["term"] for name, row in relayed.status().items()}
    assert terms[old] < max(terms.values())
    paused, killed = set(terms) - {old}
    must(relayed, "pause", paused)
    must(relayed, "kill", killed)
    must(relayed, "recover")
    assert sorted(row["role"] for row in relayed.status().values()) == ["follower", "follower", "leader"]
