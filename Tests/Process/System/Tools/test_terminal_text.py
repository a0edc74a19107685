"""Other users' text cannot give commands to an operator's terminal, while a pipe gets every byte."""

import contextlib
import json
import os
import pty
import subprocess

import pytest
from kit import APUSCTL, APUSUTL, ETCDCTL, Cluster

NAME = "a\x1b[2J\x9b\u202e\nforged"
CONTROLS = "\x1b\x9b\u202e"


@pytest.fixture(scope="module")
def cluster():
    cluster = Cluster(("apus",))
    (member,) = cluster.members
    member.flags = [f"--name={NAME}", f"--initial-cluster={NAME}={member.peer_url}"]
    with cluster:
        for words in (["user", "add", f"{NAME}:pw"], ["role", "add", NAME], ["user", "grant-role", NAME, NAME],
                      ["role", "grant-permission", NAME, "read", NAME], ["put", NAME, "\x1b]0;title\x07\rtwo\nlines\tü"]):
            cluster.ctl(*words, check=True)
        yield cluster


def on_terminal(*words):
    terminal, end = pty.openpty()
    with subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=end, stderr=end, env={"NO_COLOR": "1"}):
        os.close(end)
        shown = b""
        # Linux reports the end of a terminal's output as EIO.
        with open(terminal, "rb", buffering=0) as output, contextlib.suppress(OSError):
            while piece := output.read(65536):
                shown += piece
    return shown.decode().replace("\r\n", "\n")


@pytest.mark.parametrize("words", [
    ["member", "list"], ["user", "list"], ["role", "list"], ["user", "get", NAME, "--detail"], ["role", "get", NAME], ["get", "a", "--prefix"],
    ["user", "add", f"{NAME}2:pw"], ["member", "verify", "nobody"], ["member", "list", "-w", "json"], ["doctor", "--interval=1ms"]], ids=repr)
def test_a_terminal_gets_no_control_character(cluster, words):
    shown = on_terminal(APUSCTL, "--endpoints", cluster.endpoints[0], *words)
    assert "forged" in shown and not set(shown) & set(CONTROLS + "\r\x07") and "\nforged" not in shown, shown


def test_values_and_json_stay_readable(cluster):
    ctl = [APUSCTL, "--endpoints", cluster.endpoints[0]]
    assert on_terminal(*ctl, "get", NAME, "--print-value-only") == "\\x1b]0;title\\a\\rtwo\nlines\tü\n"
    assert json.loads(on_terminal(*ctl, "role", "list", "-w", "json"))["roles"] == [NAME]


@pytest.mark.parametrize("words", [["member", "list"], ["user", "list"], ["get", NAME]], ids=repr)
def test_a_pipe_gets_the_bytes_of_etcdctl(cluster, words):
    ours, stock = (subprocess.check_output([program, "--endpoints", cluster.endpoints[0], *words]) for program in (APUSCTL, ETCDCTL["3.5"]))
    assert ours == stock and NAME.encode() in ours


def test_the_server_log_and_a_dump_have_no_control_character(cluster, tmp_path):
    cluster.ctl("snapshot", "save", str(tmp_path / "db"), check=True)
    for shown in (cluster.members[0].log_text(), on_terminal(APUSUTL, "dump", "store", tmp_path / "db")):
        assert "forged" in shown and not set(shown) & set(CONTROLS)
