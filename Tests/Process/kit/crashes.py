"""Detects crashes, causes them, and reads their reports (docs/operate/crashes.md)."""

import re
import resource
import signal
import subprocess

SIGNALS = {signal.SIGILL, signal.SIGTRAP, signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGSEGV}
REPORT = re.compile(r"crash: SIG|(ERROR|WARNING): \w+Sanitizer")


class Crashed(Exception):
    """A member of Apus has crashed. This is no AssertionError, so that no wait or comparison tolerates it."""


def check(name, output, process=None):
    """Raises Crashed if the process has ended with the signal of a crash, or if the output has the report of a crash or of
    a sanitizer. Under a supervisor or in a container, the report is the only sign."""
    if getattr(process, "is_crashed_on_purpose", False):
        return
    if process and -(process.poll() or 0) in SIGNALS:
        raise Crashed(f"{name} ended with {signal.Signals(-process.returncode).name}:\n{output[-4000:]}")
    if report := REPORT.search(output):
        raise Crashed(f"{name} has reported a crash:\n{output[max(0, report.start() - 1000):report.end() + 12_000]}")


def kill(process):
    """Ends a program that a test has started by itself, and raises Crashed if it had crashed before."""
    process.kill()
    process.wait()
    check(process.args[0], "", process)


def crash_in(output):
    """The crash report in a program's output, or an empty text."""
    found = re.search(r"^(.*Fatal error.*|crash: SIG.*)(\n.*){0,8}", output, re.MULTILINE)
    return found[0] if found else ""


def plant(process, number=signal.SIGILL):
    """Sends a signal, which must end the process. `check` takes that for a real crash."""
    resource.prlimit(process.pid, resource.RLIMIT_CORE, (0, 0))
    process.send_signal(number)
    assert process.wait(30) == -number


def end(process, number):
    """Like `plant`, but `check` accepts this crash."""
    process.is_crashed_on_purpose = True
    plant(process, number)


def crash(member, number):
    """The report that a member prints for a signal."""
    end(member.process, number)
    return "".join(member.log_since_start().partition("crash: ")[1:])


def functions(report, symbols):
    """The mangled names of the program's functions in the stacks."""
    addresses = "\n".join(re.findall(r"^  (0x\w+)$", report, re.MULTILINE))
    return subprocess.check_output(["addr2line", "-f", "-e", symbols], input=addresses, text=True).splitlines()[::2]
