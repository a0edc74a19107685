"""Stock Python clients from PyPI, unmodified: what their own documentation shows, against Apus.

They ask for versions of protobuf and grpc of their time, so each has a venv of its own beside the
build (kept between runs). Without a way to install one, its test is skipped."""

import pathlib
import subprocess

import pytest
from kit import Cluster
from kit.stock_clients import CLIENTS, python_with

from .driver import entrance

HERE = pathlib.Path(__file__).parent


@pytest.fixture(scope="module")
def port():
    with Cluster(("apus",)) as cluster, entrance(cluster.members[0]) as endpoint:
        yield endpoint.split(":")[1]


@pytest.mark.parametrize(("name", "client"), [*zip(CLIENTS, CLIENTS), ("recipes", "aetcd")])
def test_documented_examples(port, name, client):
    python = python_with(client)
    done = subprocess.run(
        [str(python), str(HERE / "clients" / f"use_{name}.py"), port],
        capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    assert done.stdout.splitlines()[-1] == "all done"
