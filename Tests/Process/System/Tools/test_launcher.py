"""The launcher with real processes. LAUNCHER_APUS names another member program, etcd for example."""

import contextlib
import json
import os
import pathlib
import re
import select
import shutil
import signal
import socket
import subprocess
import time

import pytest
from kit import BUILD, free_ports, until
from kit.local_cluster import ENVIRONMENT, LAUNCHER, MEMBER, Local, alive, apusctl, fetch
from kit.zombie import RUNNING_ZOMBIE


def wait_gone(pids, timeout=10):
    until(lambda: not any(map(alive, pids)), timeout, "exit", details=lambda: list(filter(alive, pids)))


@pytest.fixture
def local():
    cluster = Local()
    yield cluster
    cluster.close()


@pytest.fixture(scope="module")
def running():
    cluster = Local().start()
    yield cluster
    cluster.close()


def test_table_names_a_leader(running):
    table = running.text()
    assert re.search(r"^NAME +PID +CLIENT URL +PEER URL +ROLE +DATA\r?$", table, re.MULTILINE)
    assert len(re.findall(r"^m\d +\d+ +http://\S+ +http://\S+ +(?:leader|follower) +data/m\d\r?$",
                          table, re.MULTILINE)) == 3
    assert len(re.findall(r" leader ", table)) == 1


def test_the_web_ui_is_named(running):
    assert "<title>" in fetch(re.findall(r"Web UI: (\S+)", running.text())[0])


def test_status(running):
    rows = running.wait_status(lambda rows: all(r["state"] == "running" for r in rows.values()))
    assert sorted(row["role"] for row in rows.values()) == ["follower", "follower", "leader"]
    assert all(alive(row["pid"]) for row in rows.values())
    text = running.run("status").stdout.splitlines()
    assert text[0].split()[:4] == ["NAME", "STATE", "ROLE", "TERM"]
    assert len(text) == 4


def test_control_socket_is_private(running):
    assert (running.folder / "data" / "launcher.sock").stat().st_mode & 0o777 == 0o600


def test_kill_and_restart_elect_a_leader(running):
    rows = running.wait_status(lambda rows: any(r["role"] == "leader" for r in rows.values()))
    leader = next(name for name, row in rows.items() if row["role"] == "leader")
    done = running.run("kill", leader)
    assert done.returncode == 0 and "killed" in done.stdout
    wait_gone([rows[leader]["pid"]])
    rows = running.wait_status(lambda rows: any(r["role"] == "leader" for r in rows.values()))
    assert rows[leader]["state"] == "killed" and rows[leader]["pid"] is None
    running.wait_for("is now the leader")
    done = running.run("restart", leader)
    assert done.returncode == 0 and "serves clients" in done.stdout
    rows = running.wait_status(lambda rows: rows[leader]["role"] == "follower")
    assert rows[leader]["state"] == "running" and rows[leader]["restarts"] == 1


def test_members_by_what_they_are(running):
    rows = running.wait_status(lambda rows: any(r["role"] == "leader" for r in rows.values()))
    leader = next(name for name, row in rows.items() if row["role"] == "leader")
    assert f"{leader} killed" in running.run("kill", "leader").stdout
    # An election is waited for.
    done = running.run("pause", "follower")
    assert done.returncode == 0 and "paused" in done.stdout and leader not in done.stdout, done.stderr
    assert running.run("resume", "--all").returncode == 0
    assert f"{leader} serves clients" in running.run("restart", "down").stdout
    assert "no member is down" in running.run("restart", "down").stderr


def test_pause_and_resume(running):
    pid = running.status()["m2"]["pid"]
    assert running.run("pause", "m2").returncode == 0
    assert running.status()["m2"]["state"] == "paused"
    assert pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"
    assert running.run("resume", "m2").returncode == 0
    rows = running.wait_status(lambda rows: rows["m2"]["role"] in ("leader", "follower"))
    assert rows["m2"]["pid"] == pid


def test_stop_one_member(running):
    pid = running.status()["m3"]["pid"]
    done = running.run("stop", "m3")
    assert done.returncode == 0 and not alive(pid)
    assert running.status()["m3"]["state"] == "stopped"
    assert "not running" in running.run("stop", "m3").stdout
    assert running.run("restart", "m3").returncode == 0
    assert running.status()["m3"]["state"] == "running"


def test_logs(running):
    done = running.run("logs", "-n", "5", "m1")
    assert done.returncode == 0
    lines = done.stdout.splitlines()
    assert 0 < len(lines) <= 5 and all(" m1 | " in line for line in lines)
    assert "\x1b" not in done.stdout
    follower = subprocess.Popen([str(LAUNCHER), "logs", "-f", "-n", "0", "--log", "raw", "m1"],
                                cwd=running.folder, stdout=subprocess.PIPE, env=ENVIRONMENT)
    try:
        seen = bytearray()

        # Nothing shows when it has found the end of the log, so the line is repeated.
        def is_followed():
            with open(running.folder / "data" / "m1.log", "a") as log:
                log.write("a line of its own\n")
            if select.select([follower.stdout], [], [], 0.2)[0]:
                seen.extend(os.read(follower.stdout.fileno(), 65536))
            return b"a line of its own" in seen

        until(is_followed, 6, "new line", details=seen.decode)
    finally:
        follower.kill()
        follower.wait()
        follower.stdout.close()


def test_a_second_launcher_is_refused(running):
    error = running.refused()
    assert f"(pid {running.process.pid})" in error and "launcher status" in error
    assert len(error.splitlines()) == 1


@pytest.mark.parametrize("arguments, expected", [
    (["kill", "m9"], 'no member is named "m9", did you mean m1?'),
    (["pause"], "specify a member, or --all"),
    (["status", "--config", "none.conf"], "none.conf"),
    (["logs", "m9"], 'no member is named "m9"'),
])
def test_errors_have_one_line(running, arguments, expected):
    done = running.run(*arguments)
    assert done.returncode == 1
    assert expected in done.stderr and len(done.stderr.splitlines()) == 1


def test_no_launcher(local):
    for command in (["status"], ["stop"], ["kill", "m1"]):
        done = local.run(*command)
        assert done.returncode == 1
        assert "no launcher is running for the cluster" in done.stderr
        assert len(done.stderr.splitlines()) == 1


def test_ctrl_c_leaves_nothing_behind(local):
    local.start()
    pids = local.pids()
    assert len(pids) == 3
    os.write(local.terminal, b"\x03")
    assert local.process.wait(40) == 0
    assert not any(alive(pid) for pid in pids)
    local.wait_for("All members have stopped.")
    assert not (local.folder / "data" / "launcher.sock").exists()
    # The same data serves again.
    local.start()
    local.process.terminate()
    assert local.process.wait(40) == 0


@pytest.mark.parametrize("wrapper, cause", [(["env", "--default-signal=HUP"], "SIGHUP"), (["env", "--ignore-signal=HUP"], "launcher stop")], ids=["plain", "nohup"])
def test_a_hangup_ends_the_launcher_unless_it_is_ignored(local, monkeypatch, wrapper, cause):
    """`env` ignores the signal as `nohup` does, but leaves the output on the terminal."""
    words = local.arguments()
    monkeypatch.setattr(local, "arguments", lambda: wrapper + words)
    local.start()
    local.process.send_signal(signal.SIGHUP)
    if cause != "SIGHUP":
        assert local.run("restart", "m1").returncode == 0
        assert local.run("stop").returncode == 0
    local.wait_for(f"{cause}: stopping the members")
    assert local.process.wait(40) == 0


def test_second_ctrl_c_kills(local):
    stubborn = local.folder / "stubborn"
    stubborn.write_text("#!/bin/sh\ntrap '' TERM\necho ready to serve client requests\n"
                        "while :; do sleep 1; done\n")
    stubborn.chmod(0o755)
    local.start("--apus", str(stubborn))
    pids = local.pids()
    os.write(local.terminal, b"\x03")
    local.wait_for("stopping the members gracefully")
    time.sleep(0.5)
    assert all(alive(pid) for pid in pids)
    os.write(local.terminal, b"\x03")
    assert local.process.wait(20) == 0
    local.wait_for("All members have stopped.")
    assert "killed after" in local.text() and "did not stop within" not in local.text()
    assert not any(alive(pid) for pid in pids)


def test_stop_ends_the_launcher(local):
    local.start("--log", "quiet")
    pids = local.pids()
    done = local.run("stop")
    assert done.returncode == 0, done.stderr
    assert done.stdout.count("stopped after") == 3
    assert local.process.wait(10) == 0
    assert not any(alive(pid) for pid in pids)


def test_members_end_with_a_killed_launcher(local):
    local.start()
    pids = local.pids()
    assert local.run("pause", "m1").returncode == 0
    local.process.kill()
    local.process.wait()
    wait_gone(pids)
    assert "already stopped" in local.run("stop").stdout
    assert local.run("stop").returncode == 1
    local.start()


def test_a_member_that_has_repaired_itself_ends_with_the_launcher_too(local):
    local.start()
    assert local.run("stop", "m3").returncode == 0
    (local.folder / "data/m3/member/store/store.lmdb").write_bytes(bytes(8192))
    local.run("restart", "m3")
    assert local.run("wait", "--all").returncode == 0
    assert (local.folder / "data/m3/member/store/damaged").exists()
    pids = local.pids()
    local.process.kill()
    wait_gone(pids)


def test_wait_finds_the_separate_http_port(local):
    file = local.folder / "cluster.conf"
    file.write_text(f"{file.read_text().rstrip()}\n    listen-client-http-urls: http://127.0.0.1:{free_ports(1)[0]}\n")
    local.start()
    assert local.run("wait", "--all").returncode == 0


@pytest.mark.parametrize("command", [["sh", "-c", "echo; exec sleep 60"], RUNNING_ZOMBIE], ids=["whole", "without its main thread"])
def test_survivors_of_an_older_launcher_are_named(local, command):
    (local.folder / "data").mkdir()
    with subprocess.Popen(command, stdout=subprocess.PIPE) as survivor, contextlib.ExitStack() as cleanup:
        cleanup.callback(survivor.kill)
        assert survivor.stdout.readline() and alive(survivor.pid)
        ticks = int(pathlib.Path(f"/proc/{survivor.pid}/stat").read_text().split()[21])
        (local.folder / "data/launcher.json").write_text(json.dumps({"members": [{"name": "m1", "pid": survivor.pid, "start-ticks": ticks}]}))
        for error in (local.refused(), local.run("status").stderr, local.run("stop").stderr):
            assert f"members of an earlier launcher are still running: m1 (pid {survivor.pid})" in error


def test_a_member_that_dies_is_reported(local):
    local.start()
    os.kill(local.status()["m1"]["pid"], signal.SIGKILL)
    local.wait_for("SIGKILL; its last log lines:")
    assert local.status()["m1"]["state"] == "exited (SIGKILL)"


def test_restart_always(local):
    local.write("restart: always")
    local.start()
    before = local.status()["m1"]["pid"]
    os.kill(before, signal.SIGKILL)
    local.wait_for("restarts in 1 s")
    rows = local.wait_status(lambda rows: rows["m1"]["state"] == "running"
                             and rows["m1"]["pid"] != before)
    assert rows["m1"]["restarts"] == 1


def test_port_in_use(local):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", local.ports[0]))
        taken.listen()
        error = local.refused()
    assert (f"member m1: 127.0.0.1:{local.ports[0]} is already in use by another process "
            f"(pid {os.getpid()}, ") in error
    assert "change client-url at cluster.conf:5" in error


def test_foreign_data(local):
    local.start()
    local.run("stop")
    local.process.wait(10)
    local.ports[1] = free_ports(1)[0]
    local.write("defaults: {initial-cluster-token: other}")
    error = local.refused()
    assert 'initial-cluster-token was "etcd-cluster", now it is "other"' in error
    assert "peer-url of m1 was" in error and "cluster.conf:6" in error
    assert "choose another data-dir" in error


def test_unusable_data_folder(local):
    (local.folder / "data").write_text("a file")
    assert "cluster.conf:1: the data-dir cannot be created" in local.refused()


def test_missing_member_program(local):
    done = local.run("start", "--apus", "/nowhere/apus")
    assert done.returncode == 1 and "/nowhere/apus" in done.stderr


def test_members_that_cannot_start(local):
    local.write("defaults: {log-level: nonsense}")
    done = subprocess.run(local.arguments(), cwd=local.folder, env=ENVIRONMENT,
                          capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1
    assert done.stdout.count("exited before it was ready") == 3
    assert "the cluster could not be started" in done.stdout


def test_mistakes_are_listed_together(local):
    (local.folder / "cluster.conf").write_text(
        "datadir: d\nrestart: maybe\n")
    for command in ("check", "start"):
        done = local.run(command)
        assert done.returncode == 1 and done.stdout == ""
        lines = done.stderr.splitlines()
        assert lines[0].startswith("cluster.conf: `members` is missing; write instead: ")
        assert lines[1].startswith("cluster.conf:1: unknown key `datadir`, did you mean `data-dir`")
        assert lines[2].startswith("cluster.conf:2: `restart` cannot be")


def test_check_finds_what_only_the_server_refuses(local):
    (local.folder / "cluster.conf").write_text(
        "data-dir: d\ndefaults: {log-level: loud}\nmembers: [{name: m1, client-url: 'http://127.0.0.1:2379', peer-url: 'http://127.0.0.1:2380'}]\n")
    done = local.run("check")
    assert done.returncode == 1 and "would not start" in done.stderr and "loud" in done.stderr


def test_check_and_help(local):
    done = local.run("check")
    assert done.returncode == 0 and "cluster.conf is valid: 3 members" in done.stdout
    assert local.run("--version").stdout.startswith("launcher ")
    for command in ("start", "check", "status", "stop", "kill", "restart", "pause", "resume",
                    "logs"):
        assert "Examples:" in local.run(command, "--help").stdout


def test_add_and_remove(local):
    local.start()
    endpoints = [f"127.0.0.1:{port}" for port in local.ports[0::2]]
    put = lambda key: subprocess.run(
        ["etcdctl", "--endpoints", ",".join(endpoints), "put", key, "v"], capture_output=True, text=True,
        env={**ENVIRONMENT, "ETCDCTL_API": "3"}, timeout=20, check=False)
    assert put("a").returncode == 0
    client, peer = free_ports(2)
    done = local.run("add", "m4", "--client-url", f"http://127.0.0.1:{client}",
                     "--peer-url", f"http://127.0.0.1:{peer}", timeout=90)
    assert done.returncode == 0 and "has caught up and serves clients as a voter" in done.stdout, done.stdout + done.stderr
    rows = local.wait_status(lambda rows: rows.get("m4", {}).get("role") == "follower")
    assert list(rows) == ["m1", "m2", "m3", "m4"]
    assert f"client-url: http://127.0.0.1:{client}" in (local.folder / "cluster.conf").read_text()
    again = local.run("add", "m4")
    assert again.returncode == 1 and "m4 is already a member" in again.stderr
    # The leader goes, whoever it is: the others stay a cluster.
    leader = next(name for name, row in rows.items() if row["role"] == "leader")
    done = local.run("remove", leader, timeout=60)
    assert done.returncode == 0 and "was removed from the cluster and from cluster.conf" in done.stdout, done.stdout + done.stderr
    assert sorted(local.status()) == sorted({"m1", "m2", "m3", "m4"} - {leader})
    assert f"name: {leader}" not in (local.folder / "cluster.conf").read_text()
    assert not (local.folder / "data" / leader).exists()
    assert (local.folder / "data" / f"{leader}.removed" / "member").is_dir()
    endpoints.append(f"127.0.0.1:{client}")
    assert put("b").returncode == 0
    # Without the launcher in between: the file and the data fit each other.
    assert local.run("stop").returncode == 0
    local.process.wait(20)
    local.start()
    assert sorted(local.status()) == sorted({"m1", "m2", "m3", "m4"} - {leader})


def test_replace_a_dead_member(local):
    local.start()
    assert local.run("kill", "m2").returncode == 0
    for file in (local.folder / "data" / "m2" / "member").rglob("*.wal"):
        file.unlink()
    # Connections count as healthy once they have been there for five seconds.
    done = local.run("replace", "m2", timeout=90)
    assert done.returncode == 0 and "has caught up and serves clients as a voter" in done.stdout, done.stdout + done.stderr
    local.wait_status(lambda rows: rows["m2"]["role"] == "follower")
    refused = local.run("add", "m2")
    assert refused.returncode == 1 and "launcher replace m2" in refused.stderr


def test_a_member_emptied_while_all_were_stopped(local):
    # m1 would stand for election first, without the last write.
    local.start()
    assert local.run("stop", "m1").returncode == 0
    assert apusctl(local, "put", "last", "acknowledged").stdout == "OK\n"
    local.run("stop")
    local.process.wait(20)
    shutil.rmtree(local.folder / "data" / "m2")
    local.start()
    local.wait_for("has lost its data")
    assert local.status()["m2"]["state"] == "data is gone"
    assert apusctl(local, "get", "last").stdout == "last\nacknowledged\n"
    refused = local.run("restart", "m2")
    assert refused.returncode == 1 and "launcher replace m2" in refused.stderr
    done = local.run("replace", "m2", timeout=90)
    assert done.returncode == 0 and "has caught up and serves clients as a voter" in done.stdout, done.stdout + done.stderr


def test_a_cluster_without_any_data_begins_anew(local):
    local.start()
    local.run("stop")
    local.process.wait(20)
    for name in ("m1", "m2", "m3"):
        shutil.rmtree(local.folder / "data" / name)
    local.start()
    assert all(row["state"] == "running" for row in local.status().values())


def test_a_member_that_never_had_data_may_start_later(local):
    """One that could not start at first is no member that has lost anything."""
    text = (local.folder / "cluster.conf").read_text()
    (local.folder / "cluster.conf").write_text(text + "    cert-file: missing.pem\n    key-file: missing.key\n"
                                               "    listen-metrics-urls: https://127.0.0.1:1\n")
    local.start()
    assert local.status()["m3"]["state"].startswith("exited")
    local.run("stop")
    local.process.wait(20)
    (local.folder / "cluster.conf").write_text(text)
    local.start()
    assert local.status()["m3"]["state"] == "running"


def test_a_power_cut_in_the_first_start(local):
    """m3 has been started but has no WAL yet. The others have served, which must be on record."""
    slow = local.folder / "slow"
    slow.write_text(f'#!/bin/sh\n[ "$1" = --name=m3 ] && exec sleep 600\nexec {MEMBER or BUILD / "apus"} "$@"\n')
    slow.chmod(0o755)
    local.start("--apus", str(slow), "--timeout=1")
    local.wait_status(lambda rows: rows["m1"]["state"] == rows["m2"]["state"] == "running", 60)
    pids = local.pids()
    local.process.kill()
    local.process.wait()
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
    wait_gone(pids)
    shutil.rmtree(local.folder / "data" / "m1")
    local.start()
    assert [row["state"] for row in local.status().values()] == ["data is gone", "running", "running"]


def test_replace_beside_a_learner(local):
    local.start()
    done = local.run("add", "m4", "--learner", timeout=90)
    assert done.returncode == 0, done.stderr
    done = local.run("replace", "m2", timeout=90)
    assert done.returncode == 0 and "m2 serves clients as a voter" in done.stdout, done.stdout + done.stderr
    # A learner comes back as one.
    done = local.run("replace", "m4", timeout=90)
    assert done.returncode == 0 and "m4 serves clients as a learner" in done.stdout, done.stdout + done.stderr
    # Voters are asked for changes, and two of them could not replace one beside a learner.
    assert local.run("remove", "m3", timeout=60).returncode == 0
    refused = local.run("replace", "m2", timeout=60)
    assert refused.returncode == 1 and "m2 was not replaced" in refused.stderr
    assert sorted(local.status()) == ["m1", "m2", "m4"]


def test_members_change_with_authentication(local):
    local.write("defaults:\n  bcrypt-cost: 4")
    local.start()
    ctl = lambda *words: subprocess.run(
        ["etcdctl", "--endpoints", f"127.0.0.1:{local.ports[0]}", *words], capture_output=True, text=True,
        check=True, env={**ENVIRONMENT, "ETCDCTL_API": "3"}, timeout=20)
    for words in (["user", "add", "root:a:b"], ["user", "grant-role", "root", "root"], ["user", "add", "other:pw"],
                  ["auth", "enable"]):
        ctl(*words)
    nobody = local.run("remove", "m3", timeout=60)
    assert nobody.returncode == 1
    assert "user name is empty; authentication is enabled" in nobody.stderr and "--user" in nobody.stderr
    wrong = local.run("remove", "m3", "--user", "root:b", timeout=60)
    assert wrong.returncode == 1 and "authentication failed, invalid user ID or password" in wrong.stderr
    small = local.run("remove", "m3", "--user", "other:pw", timeout=60)
    assert small.returncode == 1 and "permission denied; this requires a user with the root role" in small.stderr
    # Nothing has happened to it meanwhile.
    assert local.status()["m3"]["state"] == "running"
    done = local.run("replace", "m3", "--user", "root:a:b", timeout=90)
    assert done.returncode == 0 and "has caught up and serves clients as a voter" in done.stdout, done.stdout + done.stderr
    done = local.run("remove", "m3", timeout=60, environment={"ETCDCTL_USER": "root", "ETCDCTL_PASSWORD": "a:b"})
    assert done.returncode == 0 and sorted(local.status()) == ["m1", "m2"], done.stdout + done.stderr
    assert "a:b" not in local.output.decode() + "".join(
        path.read_text() for path in local.folder.rglob("*.log"))
