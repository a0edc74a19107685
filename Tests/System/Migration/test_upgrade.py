"""A rolling upgrade under load from an earlier release."""

import itertools
import json
import os
import pathlib
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from kit import PROGRAMS, ROOT, Cluster, until

RELEASED = "058d1a114c6ca94d0fd15fc4a24effd8cb7e540e"
# Stored in the LMDB file, in a packed value file, and in a WAL segment.
SIZES = (10, 2_000, 20_000)


def write(cluster, acknowledged, stop):
    for number in itertools.count():
        if stop.is_set():
            return
        key, value = f"k{number:05}", str(number % 10) * SIZES[number % len(SIZES)]
        endpoint = cluster.endpoints[number // len(SIZES) % len(cluster.endpoints)]
        done = cluster.ctl("--dial-timeout=1s", "--command-timeout=1s", "put", key, value, endpoints=[endpoint])
        if done.returncode == 0:
            acknowledged[key] = value


@pytest.fixture
def previous():
    """The released server: the one in the folder APUS_PREVIOUS, or else one that is built from this repository's history."""
    if folder := os.environ.get("APUS_PREVIOUS"):
        return pathlib.Path(folder) / "apus"
    source = ROOT / ".build-previous" / RELEASED
    program = source / ".build" / "release" / "apus"
    if not program.exists():
        archive = subprocess.run(["git", "archive", RELEASED], cwd=ROOT, capture_output=True, check=False)
        assert archive.returncode == 0, f"set APUS_PREVIOUS, or run `git fetch --unshallow`: {archive.stderr.decode()}"
        source.mkdir(parents=True, exist_ok=True)
        subprocess.run(["tar", "-x"], input=archive.stdout, cwd=source, check=True)
        subprocess.run([source / "scripts" / "build", "apus"], check=True)
    return program


@pytest.mark.extended
def test_a_rolling_upgrade_loses_nothing(previous, monkeypatch):
    current = PROGRAMS["apus"]
    monkeypatch.setitem(PROGRAMS, "apus", previous)
    acknowledged, stop = {}, threading.Event()

    def wait_for_writes():
        count = len(acknowledged)
        until(lambda: len(acknowledged) >= count + 20, 60, "writes")

    with Cluster(flags=["--snapshot-count", "20"]) as cluster, ThreadPoolExecutor(1) as pool:
        monkeypatch.setitem(PROGRAMS, "apus", current)
        writer = pool.submit(write, cluster, acknowledged, stop)
        try:
            # The second round restarts each member on the directory that the new release has written.
            for number, member in enumerate(cluster.members * 2):
                wait_for_writes()
                member.kill() if number % 2 else member.stop()
                wait_for_writes()
                member.start().wait_ready()
        finally:
            stop.set()
        writer.result()
        for endpoint in cluster.endpoints:
            words = cluster.ctl("get", "k", "--prefix", endpoints=[endpoint], check=True).stdout.split()
            stored = dict(zip(words[::2], words[1::2], strict=True))
            assert [key for key, value in acknowledged.items() if stored.get(key) != value] == []

        def hashes():
            rows = json.loads(cluster.ctl("endpoint", "hashkv", "-w", "json", check=True).stdout)
            return {row["HashKV"]["hash"] for row in rows}

        until(lambda: len(hashes()) == 1, what="equal hashes")
