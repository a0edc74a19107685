"""Decides which failures get another try. A test that runs on etcd shows that it asks for the right thing, and etcd's own
races may fail it. As soon as a program of Apus takes part, only a call that ran out of time beside etcd is repeated."""

import re
import sys

from kit import ALL_MEMBERS, BUILD, PROGRAMS, Crashed, TimedOut

# What etcdctl, etcd and grpcio say when a call has had no answer in time.
UNANSWERED = re.compile("context deadline exceeded|etcdserver: request timed out|StatusCode.DEADLINE_EXCEEDED")


class Attempt:
    """Observes one try of a test. It is true if that try may be repeated, and so serves as a condition of `flaky`."""

    def __init__(self):
        self.begin()
        # https://docs.python.org/3/library/audit_events.html
        sys.addaudithook(lambda event, details: event == "subprocess.Popen" and self.started(str(details)))

    def begin(self):
        self.has_apus, self.has_etcd, self.errors = False, False, []

    def failed(self, error):
        self.errors.append(error)
        # Fixtures may have started members for an earlier test.
        for member in list(ALL_MEMBERS):
            if member.process and member.process.returncode is None:
                self.started(str(member.process.args))

    def started(self, command):
        self.has_apus |= str(BUILD) in command
        self.has_etcd |= any(f"'{program}'" in command for kind, program in PROGRAMS.items() if kind != "apus")

    def __bool__(self):
        return self.has_etcd and (not self.has_apus or all(map(is_timing, self.errors)))


def is_timing(error):
    # A failed `assert` or wait has looked at a result, whatever else its message quotes.
    is_verdict = isinstance(error, Crashed | TimedOut) or re.search(r"^assert ", str(error), re.MULTILINE)
    return not is_verdict and bool(UNANSWERED.search(str(error)))
