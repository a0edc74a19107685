"""`scripts/test release`, in a repository whose other scripts are stand-ins."""

import shutil
import subprocess

import pytest
import yaml
from kit import ROOT

STAND_INS = {
    "scripts/install-python": "",
    ".build-venv/bin/python": "echo good bad empty",
    "scripts/faults": 'case $1 in bad) exit 1 ;; empty) echo "void: no fault was injected" ;; esac',
    "scripts/test": "echo SKIPPED [1] namespaces need root",
}


@pytest.fixture
def release(tmp_path):
    for name, text in STAND_INS.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    for name in ("scripts/test-release", ".gitignore"):
        shutil.copy(ROOT / name, tmp_path / name)
    environment = {"PATH": "/usr/local/bin:/usr/bin:/bin"}
    subprocess.run("git init -q && git add . && git -c user.name=a -c user.email=a@example.org commit -qm first",
                   shell=True, cwd=tmp_path, env=environment, check=True)
    return lambda *words: subprocess.run([tmp_path / "scripts/test-release", *words], env=environment, capture_output=True, text=True, check=False)


def started(done):
    return [line[4:].partition(":")[0] for line in done.stdout.splitlines() if line.startswith("=== ")]


def test_only_a_part_that_has_passed_on_the_same_sources_is_left_out(release, tmp_path):
    done = release("faults")
    assert (done.returncode, started(done)) == (1, ["faults.good", "faults.bad", "faults.empty", "faults.matrix"])
    assert started(release("faults")) == ["faults.bad", "faults.empty"]
    (tmp_path / "New.swift").touch()
    done = release("faults.good")
    assert (done.returncode, started(done)) == (0, ["faults.good"])


def test_it_says_what_could_not_run(release):
    done = release("helm")
    assert done.returncode == 3 and "namespaces need root" in done.stdout.partition("incomplete")[2]
    assert release("hel").returncode == 2


def test_the_nightly_workflow_has_every_part(release):
    workflow = yaml.safe_load((ROOT / ".github/workflows/nightly.yml").read_text())
    groups = {line.split()[0].partition(".")[0] for line in release("--list").stdout.splitlines()}
    assert groups == set(workflow["jobs"]["test"]["strategy"]["matrix"]["part"])
