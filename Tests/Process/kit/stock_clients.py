"""Python clients of etcd. Each has a virtual environment of its own, because their requirements conflict."""

import fcntl
import hashlib
import subprocess
import sys

import pytest

from .paths import ROOT

CLIENTS = {
    "etcd3": ["etcd3==0.12.0", "protobuf<3.21", "tenacity<7", "grpcio", "setuptools<81"],
    "aetcd": ["aetcd==1.0.0"],
    "etcd_client": ["etcd-client-py==0.5.1"],
    "etcd3gw": ["etcd3gw==2.7.0", "pytest==9.2.0"],
}


def python_with(name):
    """The interpreter of a venv that has the client; skips the test if it cannot be made."""
    wanted = CLIENTS[name]
    stamp = hashlib.sha256(" ".join([sys.version, *wanted]).encode()).hexdigest()[:12]
    venv = ROOT / ".build-venv" / "clients" / f"{name}-{stamp}"
    python = venv / "bin" / "python"
    venv.parent.mkdir(exist_ok=True)
    with (venv.parent / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (venv / "ready").exists():
            install(venv, wanted)
    return python


def install(venv, wanted):
    python = venv / "bin" / "python"
    for command in ([sys.executable, "-m", "venv", str(venv)],
                    [str(python), "-m", "pip", "install", "-q", "--disable-pip-version-check",
                     "--timeout", "20", *wanted]):
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            pytest.skip(f"{wanted[0]} cannot be installed: {done.stderr.strip()[-300:]}")
    (venv / "ready").touch()
