"""A rolling upgrade under load from an earlier release."""

import itertools
import json
import os
import pathlib
import subprocess

import pytest
from kit import PROGRAMS, ROOT, Cluster, Writer, until

RELEASED = "e0cf6b6953acbed5107399577098d26b919b308f"  # 0.7.0
# Stored in the LMDB file, in a packed value file, and in a WAL segment.
SIZES = (10, 2_000, 20_000)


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
def test_a_rolling_upgrade_and_the_way_back_lose_nothing(previous, monkeypatch):
    current = PROGRAMS["apus"]
    monkeypatch.setitem(PROGRAMS, "apus", previous)
    with Cluster(flags=["--snapshot-count", "20"]) as cluster, Writer(cluster, pause=0.02, sizes=SIZES) as writer:
        # The later rounds start both releases on the directories that the new one has written.
        for number, (program, member) in enumerate(itertools.product([current, current, previous], cluster.members)):
            monkeypatch.setitem(PROGRAMS, "apus", program)
            writer.wait_for(20)
            member.kill() if number % 2 else member.stop()
            writer.wait_for(20)
            member.start().wait_ready()
        writer.expect_kept()

        def hashes():
            rows = json.loads(cluster.ctl("endpoint", "hashkv", "-w", "json", check=True).stdout)
            return {row["HashKV"]["hash"] for row in rows}

        until(lambda: len(hashes()) == 1, what="equal hashes")
