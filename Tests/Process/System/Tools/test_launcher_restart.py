"""`launcher restart` and edits of cluster.conf. test_launcher_model.py combines them at random."""

import concurrent.futures
import contextlib
import re
import shutil
import socket

import pytest
from kit import free_ports
from kit.local_cluster import Local, apusctl, quota_of


@pytest.fixture
def local():
    with contextlib.closing(Local()) as cluster:
        yield cluster.start()


def run(local, line, code=0):
    done = local.run(*line.split(), timeout=180)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stderr if code else done.stdout


def test_a_bad_file_stops_no_member_and_blocks_no_other_command(local):
    pids = local.pids()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for old, new, reason in [
            ("members:", "members: [", "not YAML"),
            ("data-dir:", "datadir:", "cluster.conf:1: unknown key `datadir`"),
            ("data-dir: data", "data-dir: other", "data-dir was data, now it is other"),
            ("members:", "tls: auto\nmembers:", "peer-url of m1 was"),
            ("members:", "defaults: {initial-cluster-token: other}\nmembers:", "initial-cluster-token was"),
            ("name: m3", "name: m4", "is missing, though it is part of the cluster"),
            ("name: m3", "name: m3\n    log-level: nonsense", "m3 would not start: .*nonsense"),
            ("name: m3", "name: m3\n    version: true", "m3 would not start: it would only print its version"),
            ("name: m3", "name: m3\n    heartbeat-interval: 900", "m3 would not start: .*election-timeout"),
            ("name: m3", "name: m3\n    wal-dir: wal", "m3 has its WAL in data/m3/member/wal"),
            ("members:", "defaults: {wal-dir: w}\nmembers:", "first:\n.*:3: members m1, m2, m3 would share the wal-dir w; give each member its own$"),
            ("name: m3", "name: m3\n    wal-dir: data/m1/member/wal/", "m1, m3 would share"),
            ("members:", "defaults: {force-new-cluster: true}\nmembers:", "m1 cannot be restarted with force-new-cluster"),
            ("name: m3", "name: m3\n    force-new-cluster: 1", "m3 cannot be restarted with force-new-cluster"),
            ("members:", "defaults: {membership: auto, leaving-members: m3}\nmembers:", "leaving-members.*launcher remove"),
            (f":{local.ports[4]}\n", f":{taken.getsockname()[1]}\n", "already in use"),
        ]:
            local.write()
            local.edit(old, new)
            assert re.search(reason, run(local, "restart --all", 1))
            assert local.pids() == pids
    (local.folder / "cluster.conf").unlink()
    assert "warning: cluster.conf is not valid" in local.run("status").stderr
    assert " m2 | " in run(local, "logs m2")
    run(local, "stop --config other.conf", 1)
    run(local, f"stop --config {local.folder}/cluster.conf")
    assert local.process.wait(40) == 0


def test_a_failure_ends_a_rolling_restart(local):
    pids = local.pids()
    local.write("restart: always\ndefaults: {auth-file: missing.yaml}")
    for _ in range(2):
        assert re.search("m1 has exited.*missing.yaml.*\nNot restarted: m2, m3", run(local, "restart --all", 1))
    assert "would have no quorum" in run(local, "restart m2", 1)
    assert local.pids()[-2:] == pids[1:]
    local.wait_for("restarts in 1 s")
    local.write()
    assert 'm1: auth-file changes from "missing.yaml" to the default' in run(local, "restart --all")


def test_dead_members_start_together(local):
    run(local, "kill --all")
    assert run(local, "restart down").count("serves clients") == 3
    run(local, "kill --all")
    assert "waits for a quorum; not running: m1, m3" in run(local, "restart m2")
    shutil.rmtree(local.folder / "data" / "m1")
    assert "m1 has lost its data" in run(local, "restart down", 1)
    assert local.status()["m3"]["state"] == "running"


def test_a_lost_wal_is_noticed_while_the_others_move(local):
    run(local, "kill --all")
    shutil.rmtree(local.folder / "data/m1")
    for name in ("m2", "m3"):
        (local.folder / f"data/{name}/member/wal").rename(local.folder / f"wal-{name}")
    assert "m1 has lost its data" in run(local, "restart m1", 1)
    for name in ("m1", "m2", "m3"):
        local.edit(f"name: {name}", f"name: {name}\n    wal-dir: wal-{name}")
    for chosen in ("m1", "down"):
        assert re.search("m1 has lost its data.*launcher replace m1", run(local, f"restart {chosen}", 1))
    assert [row["state"] for row in local.status().values()] == ["data is gone", "running", "running"]


@pytest.mark.extended
def test_a_lost_quorum_is_recovered_as_the_manual_says(local):
    assert apusctl(local, "put", "key", "kept", endpoints=local.status()["m1"]["client-url"]).returncode == 0
    run(local, "stop")
    local.process.wait(60)
    for name in ("m2", "m3"):
        (local.folder / "data" / name).rename(local.folder / name)
    local.edit("name: m1", "name: m1\n    force-new-cluster: true")
    local.start()
    for name in ("m2", "m3"):
        run(local, f"replace {name}")
    local.write()
    assert "force-new-cluster changes" in run(local, "restart m1")
    assert apusctl(local, "member", "list").stdout.count(", started, ") == 3
    assert apusctl(local, "get", "key").stdout == "key\nkept\n"


def test_a_member_gets_another_address_and_wal_directory(local):
    assert apusctl(local, "put", "key", "kept").returncode == 0
    run(local, "stop m1")
    (local.folder / "data/m1/member/wal").rename(local.folder / "wal")
    local.ports[0], *added = free_ports(3)
    local.ports += added
    local.write("defaults: {quota-backend-bytes: 50000000}")
    local.edit("name: m1", "name: m1\n    wal-dir: wal")
    text = run(local, "restart m1")
    assert "m1: client-url changes" in text and "launcher add m4" in text and "launcher restart m2 m3" in text
    assert quota_of(local.status()["m1"]) == 50_000_000 != quota_of(local.status()["m2"])
    del local.ports[2:]
    assert apusctl(local, "get", "key").stdout == "key\nkept\n"


def test_concurrent_restarts_keep_the_quorum(local):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        texts = list(pool.map(lambda names: run(local, f"restart {names}"), ["m1 m2 m3", "m3 m2 m1"]))
    assert all(text.count("serves clients") == 3 and "quorum" not in text for text in texts), texts


def test_a_membership_change_and_a_restart_take_turns(local):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        rolling = pool.submit(run, local, "restart --all")
        local.wait_for("is being restarted on request")
        replacing = pool.submit(run, local, "replace m3")
        local.wait_for("m3 is no longer a member", 180)
        # The name must stand for the new m3, which may not exist yet.
        assert "m3 serves clients" in run(local, "restart m3")
        assert rolling.result().count("serves clients") == 3 and "as a voter" in replacing.result()
    assert re.findall("being restarted|no longer a member|as a voter", local.text())[:5] == [*["being restarted"] * 3, "no longer a member", "as a voter"]


def test_a_waiting_removal_lets_its_quorum_return(local):
    run(local, "stop m2")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        removing = pool.submit(run, local, "remove m3")
        local.wait_status(lambda rows: rows["m3"]["state"] == "stopping", 60)
        assert "membership change" not in run(local, "restart down")
        assert "was removed" in removing.result()


@pytest.mark.extended
def test_a_member_that_never_becomes_ready_ends_a_rolling_restart():
    with contextlib.closing(Local()) as local:
        program = local.folder / "member"
        program.write_text("#!/bin/sh\n[ -e hang ] || echo ready to serve client requests\nexec sleep 600\n")
        program.chmod(0o755)
        pids = local.start("--apus", str(program), "--timeout=30").pids()
        (local.folder / "hang").touch()
        done = local.run("restart", "--all")
        assert done.returncode == 1 and "waiting for m1" in done.stdout and "m1 is not ready after 30 s" in done.stderr
        assert local.pids()[1:] == pids[1:]
