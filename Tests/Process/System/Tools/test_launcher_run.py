"""`launcher run`: temporary clusters, their cleanup, and random faults."""

import contextlib
import os
import pathlib
import pty
import re
import signal
import subprocess

import pytest
from kit import ROOT, crashes, free_ports, until
from kit.local_cluster import ENVIRONMENT, LAUNCHER, Local, alive
from kit.stock_clients import python_with


@pytest.fixture
def run(tmp_path):
    """Starts a shell script under `launcher run`."""
    started = []

    def start(script, *options, **environment):
        started.append(subprocess.Popen(
            [LAUNCHER, "run", *options, "--", "sh", "-ec", script], cwd=tmp_path, env=ENVIRONMENT | {"TMPDIR": str(tmp_path)} | environment,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.wait()


def finish(process, status=0, text=""):
    output, errors = process.communicate(text, timeout=180)
    crashes.check("the launcher", errors, process)
    assert process.returncode == status, output + errors
    return output, errors


def processes(folder):
    """Those that have inherited the environment of a run in the folder."""
    found = []
    for file in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"TMPDIR={folder}\0".encode() in (file / "environ").read_bytes() and alive(file.name):
                found.append(int(file.name))
    return found


def test_a_command_has_the_cluster_and_the_streams_to_itself(run, tmp_path):
    script = "apusctl put key; launcher kill leader >/dev/null; launcher wait; apusctl get key; setsid sleep 600 &"
    process = run(script, ETCDCTL_CACERT="of-another-cluster", ETCD_WAL_DIR=str(tmp_path / "wal"))
    assert finish(process, text="input") == ("OK\nkey\ninput\n", "")
    assert processes(tmp_path) == [] and list(tmp_path.iterdir()) == []


def test_a_failure_keeps_its_status_and_only_the_logs(run):
    folder = pathlib.Path(finish(run("exit 7"), 7)[1].split()[-1])
    assert sorted(file.name for file in folder.iterdir()) == ["launcher.log", "launcher.log.json", "m1.log", "m2.log", "m3.log"]


def test_a_cluster_that_does_not_start_runs_no_command(run):
    output, errors = finish(run("echo ran", ETCD_LOG_LEVEL="nonsense"), 1)
    assert output == "" and "logs are in" in errors


@pytest.mark.parametrize("kill, number, status", [(os.kill, signal.SIGKILL, -9), (os.killpg, signal.SIGKILL, -9), (os.kill, signal.SIGTERM, 143)])
def test_no_process_outlives_a_run(run, tmp_path, kill, number, status):
    process = run("(setsid sleep 600 &); launcher pause m1; sleep 600")
    assert "paused" in process.stdout.readline() and len(processes(tmp_path)) >= 8
    kill(process.pid, number)
    assert process.wait(60) == status
    until(lambda: not processes(tmp_path), 60, "end of all processes")
    assert list(tmp_path.glob("*/m1")) == []


def test_the_command_reads_the_terminal_and_handles_ctrl_c(tmp_path):
    terminal, device = pty.openpty()
    script = "trap 'exit 5' INT; read word; echo $word; while :; do sleep 0.1; done"
    with subprocess.Popen(["env", "--default-signal=INT", "setsid", "--ctty", LAUNCHER, "run", "--", "sh", "-c", script], stdin=device,
                          stdout=subprocess.PIPE, env=ENVIRONMENT | {"TMPDIR": str(tmp_path)}) as process:
        try:
            os.write(terminal, b"typed\n")
            assert process.stdout and process.stdout.readline() == b"typed\n"
            os.write(terminal, b"\x03")
            assert process.wait(60) == 5
        finally:
            process.kill()
            os.close(terminal)
            os.close(device)


def test_a_file_gives_its_settings_but_not_its_places(run):
    with contextlib.closing(Local(1, "tls: auto\ndefaults: {quota-backend-bytes: 123456789, wal-dir: wal}")) as local:
        options = ["--config", local.folder / "cluster.conf"]
        output, _ = finish(run("apusctl endpoint status -w json", *options))
        assert "123456789" in output and "https://" in output and f':{local.ports[0]}"' not in output
        assert [file.name for file in local.folder.iterdir()] == ["cluster.conf"]
        assert "needs three members" in finish(run("true", "--faults", *options), 1)[1]


@pytest.mark.parametrize("count", [3, pytest.param(20, marks=pytest.mark.extended)])
def test_runs_at_once_do_not_collide(run, count):
    script = "apusctl put run/{} x >&2; echo; read _; apusctl get --prefix run/ --keys-only"
    runs = [run(script.format(number), ETCDCTL_COMMAND_TIMEOUT="60s") for number in range(count)]
    assert [process.stdout.readline() for process in runs] == ["\n"] * count
    assert [finish(process, text="\n")[0].split() for process in runs] == [[f"run/{number}"] for number in range(count)]


def test_a_run_does_not_pass_without_its_faults(run):
    assert "cannot inject the faults" in finish(run("launcher stop; sleep 120", "--faults"), 1)[1]


@pytest.mark.parametrize("faults", [1, pytest.param(7, marks=pytest.mark.extended)])
def test_the_printed_seed_repeats_the_faults_and_each_is_healed(run, faults):
    def timeline(process):
        events = (line for line in process.stderr if "waiting for" not in line)
        lines = [re.sub(r"^.*? s\) | \(pid \d+\)", "", next(events)) for _ in range(2 * faults)]
        assert "cannot inject" not in finish(process, text="\n")[1]
        for fault, remedy in zip(lines[::2], lines[1::2], strict=True):
            assert remedy in (f"healed: {fault}", f"{fault[:2]} resumed\n", f"{fault[:2]} serves clients\n")
        # The elections decide which member is the leader.
        return [re.sub(r"m\d", "", line) for line in lines]

    first = run("read _", "--faults", "--faults-at-once", "--fault-length=1s")
    second = run("read _", *first.stderr.readline().partition(" use ")[2].split())
    print(second.stderr.readline())
    assert timeline(first) == timeline(second)


def test_faults_wait_for_the_first_client(run):
    options = "--faults", "--fault-kinds=pause", "--fault-length=10ms"
    script = "sleep 3; launcher logs --events | grep -c paused || :; apusctl put k v; until launcher logs | grep -q paused; do sleep 0.2; done"
    unused, used = run("sleep 3", *options), run(script, *options, ETCDCTL_COMMAND_TIMEOUT="60s")
    assert "no fault was injected" in finish(unused)[1]
    assert finish(used)[0] == "0\nOK\n"


def test_a_failed_run_shows_each_cause_before_its_effect(run):
    errors = finish(run("launcher isolate leader; launcher wait; launcher heal; launcher wait --all; launcher kill leader; launcher wait; exit 3"), 3)[1]
    order = r"cut off from.*was silent for.*votes for m.*leads in term.*healed.*killed on request.*closed its connections"
    assert re.search(order, errors, re.DOTALL), errors
    for flags in ([], ["--events"]):
        logs = subprocess.check_output([LAUNCHER, "logs", "-n", "2000", *flags, errors.split()[-1]], env=ENVIRONMENT, text=True)
        assert re.search(order, logs, re.DOTALL) and ("ready to serve" in logs) != bool(flags)


def test_a_suite_chooses_the_members_the_port_and_the_variable(run, tmp_path):
    (port,) = free_ports(1)
    options = "--members=1", f"--port={port}", "--endpoints-variable=URLS", "--keep"
    script = 'echo "$URLS ${ETCDCTL_ENDPOINTS-unset}"; eval "$(launcher env)"; apusctl put k v; read _'
    first = run(script, *options, ETCDCTL_ENDPOINTS="of-another-cluster:1")
    assert first.stdout.readline() == f"http://127.0.0.1:{port} unset\n"
    assert f"port {port} is in use" in finish(run("true", *options), 1)[1]
    assert list(pathlib.Path(finish(first, text="\n")[1].split()[-1]).glob("m1/member/wal/*.wal"))


def test_ctrl_c_ends_a_loop_of_runs(run):
    # A job in the background inherits an ignored SIGINT.
    assert "run failed" in finish(run("exec env --default-signal=INT sh -c 'kill -INT $$; sleep 60'"), -signal.SIGINT)[1]
    finish(run("exit 130"), 130)


def test_the_fixture_of_the_guide(run, tmp_path):
    (source,) = re.findall(r"^```python\n(.*?)^```$", (ROOT / "docs/develop/failover-testing.md").read_text(), re.MULTILINE | re.DOTALL)
    (tmp_path / "test_failover.py").write_text(source)
    assert "2 passed" in finish(run(f"{python_with('etcd3gw')} -m pytest -q; launcher wait --all --timeout 1"))[0]


def test_the_mirror_of_the_recipes_leaves_an_isolated_member(run, tmp_path):
    (recipe,) = re.findall(r"^async def mirror.*?\n\n(?=\S)", (ROOT / "docs/develop/recipes.md").read_text(), re.MULTILINE | re.DOTALL)
    (tmp_path / "mirror.py").write_text(f"""import aetcd, asyncio, itertools, os, subprocess
{recipe}
async def main():
    endpoints = os.environ["ETCDCTL_ENDPOINTS"].replace("http://", "").split(",")
    copies = mirror(b"k", endpoints)
    await anext(copies)
    subprocess.run(f"launcher isolate m1 && launcher wait && apusctl --endpoints {{endpoints[1]}} put k new", shell=True, check=True)
    print(await asyncio.wait_for(anext(copies), 60))
    await copies.aclose()
asyncio.run(main())
""")
    assert "{b'k': b'new'}" in finish(run(f"{python_with('aetcd')} mirror.py"))[0]
