"""The help of apusctl and apusutl: its words are our own, and it uses the name that was typed."""

import re
import subprocess

import pytest
from kit import APUSCTL, APUSUTL, ETCDCTL, ETCDUTL

TOOLS = pytest.mark.parametrize("ours, theirs", [(APUSCTL, ETCDCTL["3.5"]), (APUSUTL, ETCDUTL)], ids=["apusctl", "apusutl"])


@TOOLS
def test_no_description_is_etcds(ours, theirs):
    manual = subprocess.run([ours, "__manual"], capture_output=True, text=True, check=True).stdout.replace("\\-", "-")
    lines = {re.sub(r" \(default.*|\.$", "", line) for line in manual.splitlines() if line[:1].isalpha()}
    assert len(lines) > 50
    program = theirs.read_bytes()
    assert [line for line in lines if line.count(" ") >= 3 and line.encode() in program] == []


@TOOLS
def test_errors_and_examples_use_the_name_that_was_typed(ours, theirs):
    for name in (ours.name, theirs.name):
        def run(*words):
            return subprocess.run([name, *words], executable=ours, capture_output=True, text=True, check=False)

        assert f'unknown command "nosuch" for "{name}"\nRun \'{name} --help\'' in run("nosuch").stderr
        assert f"Examples:\n  {name} snapshot restore " in run("snapshot", "restore", "--help").stdout
        # Scripts read this line.
        assert run("version").stdout.startswith(f"{theirs.name} version: ")
