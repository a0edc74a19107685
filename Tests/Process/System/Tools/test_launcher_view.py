"""What `launcher start` draws on a terminal."""

import fcntl
import os
import re
import signal
import struct
import termios

import pytest
from kit import until
from kit.local_cluster import ENVIRONMENT, Local, apusctl

# What opens the view and what closes it.
OPENED, CLOSED = "\x1b[?1049h", "\x1b[?1049l"


class Window(Local):
    """A launcher on a terminal of a size."""

    def __init__(self, rows=24, columns=100):
        super().__init__()
        self.rows, self.columns = rows, columns

    def prepare(self, descriptor):
        fcntl.ioctl(descriptor, termios.TIOCSWINSZ, struct.pack("HHHH", self.rows, self.columns, 0, 0))

    def resize(self, rows, columns):
        self.rows, self.columns = rows, columns
        self.prepare(self.terminal)

    def frame(self):
        """The lines of the last whole frame."""
        frames = self.output.decode(errors="replace").split("\x1b[?2026h\x1b[H")[1:]
        whole = [frame.split("\x1b[J")[0] for frame in frames if "\x1b[?2026l" in frame]
        return [re.sub(r"\x1b\[[0-9;]*[mK]", "", line) for line in re.split("\r*\n", whole[-1])] if whole else []

    def wait_frame(self, condition, timeout=20):
        return until(lambda: (frame := self.frame()) and condition("\n".join(frame)) and frame, timeout, "such frame",
                     interval=0.02, details=lambda: "\n".join(self.frame()) or self.text())

    def wait_raw(self, text, timeout=20):
        until(lambda: text in self.output.decode(errors="replace"), timeout, repr(text), details=lambda: self.text()[-2000:])

    def echoes(self):
        return bool(termios.tcgetattr(self.terminal)[3] & termios.ECHO)


@pytest.fixture
def window():
    window = Window()
    yield window
    window.close()


def test_a_failover_is_seen(window):
    window.start("--log", "quiet")
    frame = window.wait_frame(lambda text: "leads in term" in text and text.count("running") == 3)
    assert len(frame) == window.rows and all(len(line) < window.columns for line in frame)
    assert frame[2].split()[:5] == ["NAME", "STATE", "ROLE", "TERM", "WRITES/S"]
    assert f"web UI: http://127.0.0.1:{window.ports[0]}/ui" in frame[0]
    leader, term = re.search(r"(m\d) leads in term (\d+)", frame[0]).groups()
    for index in range(40):
        assert apusctl(window, "put", "key", str(index)).returncode == 0
    window.wait_frame(lambda text: re.search("writes [1-9]", text))
    assert window.run("kill", leader).returncode == 0
    # What has happened stands below the members.
    frame = window.wait_frame(
        lambda text: re.search(rf"^{leader} +killed +- +-", text, re.MULTILINE)
        and (found := re.search(r"(m\d) leads in term (\d+)", text)) and int(found[2]) > int(term))
    assert any("killed on request" in line for line in frame[7:])
    assert window.run("restart", leader).returncode == 0
    window.wait_frame(lambda text: re.search(rf"^{leader} +running +follower", text, re.MULTILINE))


def test_the_terminal_is_given_back(window):
    window.start()
    window.wait_raw(OPENED)
    window.wait_frame(lambda text: "leads in term" in text)
    assert not window.echoes()
    # Ctrl-Z, and what a shell does at `fg`.
    os.write(window.terminal, b"\x1a")
    window.wait_raw(CLOSED)
    until(lambda: open(f"/proc/{window.process.pid}/stat").read().rpartition(")")[2].split()[0] == "T", 5, "suspension")
    assert window.echoes()
    before = len(window.output)
    window.process.send_signal(signal.SIGCONT)
    until(lambda: OPENED.encode() in window.output[before:], 5, "reopened view")
    os.write(window.terminal, b"\x03")
    assert window.process.wait(40) == 0
    window.wait_for("All members have stopped.")
    text = window.output.decode()
    assert window.echoes() and text.count(OPENED) == text.count(CLOSED) == 2
    assert text.rindex("\x1b[?25h") < text.rindex(CLOSED) < text.index("Ctrl-C: stopping the members gracefully")


def test_any_size_and_its_change(window):
    window.start()
    window.wait_frame(lambda text: "leads in term" in text)
    for rows, columns in ((10, 40), (3, 20), (40, 200)):
        window.resize(rows, columns)
        frame = window.wait_frame(lambda text, rows=rows: len(text.split("\n")) == rows)
        assert all(len(line) < columns for line in frame), frame
        assert frame[0 if rows < 8 else 2].startswith("NAME")


@pytest.mark.parametrize("settings, options, is_drawn", [
    ({"NO_COLOR": "1"}, [], True), ({"TERM": "dumb"}, [], False), ({}, ["--view", "logs"], False)])
def test_terminals_and_wishes(window, monkeypatch, settings, options, is_drawn):
    for name, value in settings.items():
        monkeypatch.setitem(ENVIRONMENT, name, value)
    window.start(*options)
    if is_drawn:
        window.wait_frame(lambda text: "leads in term" in text)
        assert not re.search(rb"\x1b\[[0-9;]*m", window.output)
    else:
        assert window.run("kill", "m1").returncode == 0
        window.wait_for("killed on request")
        assert OPENED not in window.output.decode()


def test_a_pipe_gets_lines():
    local = Local()
    try:
        refused = local.run("start", "--view", "table")
        assert refused.returncode == 1 and "--view table needs an interactive terminal" in refused.stderr
    finally:
        local.close()
