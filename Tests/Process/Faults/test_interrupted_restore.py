"""A restore with --wal-dir puts two directories in place, and may be killed between them."""

import os
import signal
import subprocess

import pytest
from kit import APUSUTL, Cluster
from kit.damaged_members import apusutl

from .injectors import build_shim


@pytest.fixture(scope="module")
def snapshot(tmp_path_factory):
    path = tmp_path_factory.mktemp("snapshot") / "saved.db"
    with Cluster(("apus",)) as cluster:
        cluster.ctl("snapshot", "save", str(path), check=True)
    return path


@pytest.mark.parametrize("place", ["wal", "data/wal"])
def test_it_can_be_repeated_unless_the_wal_has_changed(snapshot, tmp_path, place):
    data, wal, rules = tmp_path / "data", tmp_path / place, tmp_path / "rules"
    restore = ["snapshot", "restore", snapshot, "--data-dir", data, "--wal-dir", wal]
    rules.write_text("rename restore.tmp/member> kill 0 1\n")
    environment = os.environ | {"LD_PRELOAD": str(build_shim(tmp_path)), "FAULT_RULES": str(rules)}
    killed = subprocess.run([APUSUTL, *restore], env=environment, capture_output=True, timeout=60, check=False)
    assert killed.returncode == -signal.SIGKILL
    (segment,) = wal.glob("*.wal")
    with segment.open("r+b") as file:
        first = file.read(1)
        os.pwrite(file.fileno(), b"?", 0)
        assert apusutl(*restore).returncode == 1
        os.pwrite(file.fileno(), first, 0)
    assert apusutl(*restore).returncode == 0
    assert apusutl("check", data, "--wal-dir", wal).returncode == 0
