"""The members and files of one story, and the steps that stories are made of."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import time

from kit import APUSUTL, Cluster, crashes, folder_in_memory, shims, until

from . import durability
from .keys import PATIENCE, Keys, Refused, answers, call

# Stored in the LMDB file, in a packed value file, and in a link to the WAL.
VALUE_SIZES = (20, 3000, 20_000)
# For how many seconds after the fault a story waits for a member that runs, but does not get on.
GRACE = {"once": 3, "lasting": 0.3, "same": 1}
INJECTED = re.compile("input/output error|too many open files|temporarily unavailable", re.IGNORECASE)
COMPLAINT = re.compile(r'^(?!\{"level":"(info|warn)").+', re.MULTILINE)


def copy_tree(source, target):
    """Replaces the target. Unlike shutil, cp keeps holes and hard links."""
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


class Stage:
    """Only `member` and the tools get faults. Until a call has failed, every step must succeed."""

    def __init__(self, size, is_limited=False):
        timers = ["--heartbeat-interval=20", f"--election-timeout={100 if size == 1 else 200}"]
        self.cluster = Cluster(["apus"] * size, timers, parent_folder=folder_in_memory())
        self.member, *self.peers = self.cluster.members
        self.folder = self.cluster.folder.resolve()
        self.files, self.calls, self.trace = self.folder / "files", self.folder / "calls.log", self.folder / "trace.log"
        self.files.mkdir()
        self.keys, self.mode = Keys(), None
        library = shims.build("failing_calls", self.folder, "-U_FORTIFY_SOURCE")
        self.environment = {"LD_PRELOAD": str(library), "TMPDIR": str(self.files)} | ({"SWEEP_LIMITED": "1"} if is_limited else {})
        for member in self.cluster.members:
            member.data = self.files / ("data" if member is self.member else member.name)
            member.environment |= self.environment

    @contextlib.contextmanager
    def fault(self, mode, place, depth):
        before = self.member.environment
        self.calls.write_text("")
        self.trace.write_text("")
        self.member.environment = before | ({"SWEEP_PLACE": place.line} if place else {}) | {
            "SWEEP_MODE": mode, "SWEEP_ROOT": str(self.files), "SWEEP_LOG": str(self.calls), "SWEEP_DEPTH": str(depth),
            "SWEEP_TRACE": str(self.trace)}
        self.mode = mode
        try:
            yield
        finally:
            self.member.environment, self.mode = before, None
        trace = self.trace.read_text()
        found = durability.violations(trace) + ([] if place else durability.late_syncs(trace))
        assert not found, "; ".join(found[:20])

    @contextlib.contextmanager
    def without_fault(self):
        before = self.member.environment
        self.member.environment = {name: value for name, value in before.items() if name != "SWEEP_MODE"}
        try:
            yield
        finally:
            self.member.environment = before

    def record(self, event):
        """Adds what the program has reported to the trace of its file calls."""
        with open(self.trace, "a") as trace:
            trace.write(f"\t{event}\t\t\n")

    @property
    def has_fault(self):
        return self.mode in GRACE and os.path.getsize(self.calls) > 0

    @property
    def has_failed_to_start(self):
        """Such a member gets no requests, because it would hold them until it is ready."""
        return self.has_fault and self.member.ready_line not in self.member.log_since_start()

    def wait(self, condition, what):
        """After the fault, the member may also exit or give up."""
        def is_over():
            is_running = self.member.running
            with contextlib.suppress(Refused):
                if condition():
                    return True
            if self.has_fault:
                return not is_running or self._has_given_up()
            assert is_running, f"no {what}, because {self.member.kind} has exited with {self.member.process.returncode}"
            return False

        until(is_over, PATIENCE, what, interval=0.015)

    def _has_given_up(self):
        """Unlike a member that hangs, it answers, or has logged an error that still lasts."""
        if time.time() - os.path.getmtime(self.calls) < GRACE[self.mode]:
            return False
        return (self.mode != "once" and INJECTED.search(self.member.log_since_start())) or answers(self.member)

    def wait_log(self, text):
        self.wait(lambda: text in self.member.log_since_start(), repr(text))

    def request(self, function, *arguments):
        """Without a fault, a refusal comes from an election on a busy machine, and the request is repeated."""
        def is_over():
            try:
                function(*arguments)
            except Refused:
                if not self.has_fault:
                    raise
            return True

        if not self.has_failed_to_start:
            until(is_over, PATIENCE, despite=Refused)

    def start(self, kind="apus"):
        self.member.kind = kind
        self.member.start()
        self.wait_log(self.member.ready_line)
        self.check()

    def check(self):
        if not self.has_failed_to_start:
            self.wait(lambda: self.keys.check(self.member) or True, "response to a read")

    def write(self, member=None):
        """Adds keys, and overwrites others. It ends at a refusal, because each may take seconds."""
        def put_all():
            for name in (f"new/{self.keys.writes}", "overwritten"):
                for size in VALUE_SIZES:
                    self.keys.put(member or self.member, f"{name}/{size}".encode(), size)
                    if not self.peers:
                        self.record(durability.ACKNOWLEDGED)

        self.request(put_all)

    def compact(self):
        self.request(lambda: call(self.member, "kv/compaction", revision=self.keys.put(self.member, b"last", 9), physical=True))

    def stop(self):
        was_running = self.member.running
        try:
            self.member.stop(PATIENCE)
        except subprocess.TimeoutExpired:
            raise AssertionError("the member hangs after SIGTERM") from None
        self.member.check_for_crash()
        # A member goes on after some faults, so its exit code does not say that all its work is done.
        self.record(durability.ENDED if self.has_fault else durability.DONE)
        if not was_running or self.member.process.returncode not in (0, -signal.SIGTERM):
            self._check_failure(self.member.process.returncode, self.member.log_since_start())

    def apusutl(self, *arguments, may_fail=False):
        return self.tool(APUSUTL, *arguments, may_fail=may_fail)

    def tool(self, program, *arguments, may_fail=False):
        """Returns whether it has succeeded. Its output goes to the member's log."""
        begin = len(self.member.log_text())
        with open(self.member.log, "ab") as log:
            code = subprocess.call([program, *arguments], stdout=log, stderr=log, env=self.member.environment, timeout=PATIENCE)
        self.record(durability.ENDED if code else durability.DONE)
        output = self.member.log_text()[begin:]
        crashes.check(program.name, output)
        assert code >= 0, f"{program.name} has ended with signal {-code}"
        if code and not may_fail:
            self._check_failure(code, output)
        return code == 0

    def _check_failure(self, code, output):
        assert self.has_fault and code > 0, f"unexpected exit with {code}"
        assert COMPLAINT.search(output), f"exit with {code}, but without a message"

    def kill_all(self):
        for member in self.cluster.members:
            member.kill()
        try:
            for member in self.cluster.members:
                member.check_for_crash()
        finally:
            for member in self.cluster.members:
                member.process = None
