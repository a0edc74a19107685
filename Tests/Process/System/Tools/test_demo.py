"""launcher demo, as a reader sees it."""

import os
import pathlib
import re
import shutil
import signal
import subprocess
import time

import pytest
from kit import BUILD


def demo(tmp_path, build=BUILD, flags=()):
    # Settings for other clusters are nobody's business here.
    environment = {"PATH": "/usr/bin:/bin", "TMPDIR": str(tmp_path), "ETCDCTL_ENDPOINTS": "127.0.0.1:1", "ETCD_NAME": "x"}
    return subprocess.Popen([str(build / "launcher"), "demo", *flags], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                            text=True, env=environment)


def members_in(folder):
    """Processes that have to do with it."""
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if str(folder) in path.read_text() or str(folder) in os.readlink(path.parent / "cwd"):
                found.append(int(path.parent.name))
        except OSError:
            pass
    return found


def test_the_story_is_told_in_a_minute(tmp_path):
    began = time.monotonic()
    process = demo(tmp_path)
    text = process.communicate(timeout=90)[0]
    assert process.returncode == 0, text
    assert time.monotonic() - began < 60
    typed = re.findall(r"^\$ (.*)$", text, re.MULTILINE)
    assert [line for line in typed if line.startswith("launcher")] == [
        "launcher start --log quiet &", "launcher status", "launcher kill leader", "launcher restart down", "launcher stop"]
    killed = re.search(r"^(m\d) killed \(pid \d+\)$", text, re.MULTILINE)[1]
    leader, took, dead = re.search(r"(m\d) is the leader in term \d+, ([\d,]+) ms after (m\d) was killed", text).groups()
    assert dead == killed != leader and int(took.replace(",", "")) < 15_000
    assert re.search(r"Writes paused for [\d,]+ ms", text) and re.search(r"^0 of [\d,]+ calls failed", text, re.MULTILINE), text
    total = int(re.search(r"All ([\d,]+) acknowledged writes are present", text)[1].replace(",", ""))
    assert 0 < total <= int(re.search(r'"Count" : (\d+)', text)[1])
    assert not list(tmp_path.iterdir()) and not members_in(tmp_path)


def test_a_broken_promise_is_an_error(tmp_path):
    """With a member program that cannot serve."""
    build = tmp_path / "programs"
    build.mkdir()
    for name in ("launcher", "apusctl"):
        shutil.copy(BUILD / name, build / name)
    (build / "apus").write_text("#!/bin/sh\necho no disk >&2\nexit 1\n")
    (build / "apus").chmod(0o755)
    process = demo(tmp_path, build)
    text = process.communicate(timeout=60)[0]
    assert process.returncode == 1
    assert "The demo failed: the members did not become ready" in text and "no disk" in text


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_it_can_be_broken_off(tmp_path, number):
    process = demo(tmp_path)
    for line in process.stdout:
        if line.startswith("$ apusctl put"):
            break
    process.send_signal(number)
    process.communicate(timeout=30)
    assert process.returncode == 1
    assert not list(tmp_path.iterdir()) and not members_in(tmp_path)


@pytest.mark.extended
def test_a_slow_disk_is_shown(tmp_path):
    process = demo(tmp_path, flags=["--slow-disk"])
    text = process.communicate(timeout=90)[0]
    assert process.returncode == 0, text
    assert "acknowledged writes are present" in text and "Make m3 the leader" in text
    assert not list(tmp_path.iterdir()) and not members_in(tmp_path)
