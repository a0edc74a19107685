"""The rule, for each client on its own: if etcd fails none of its calls, leases and watches, neither does Apus,
and its p90 is at most twice etcd's plus 20 ms."""

import math
from collections import Counter, defaultdict
from dataclasses import dataclass, field

FACTOR, ALLOWANCE = 2, 0.02
# A put wakes about this many threads in a row, and on a busy machine each of them waits for a CPU.
WAKEUPS = 10
# Timers fire this late even on an idle machine, because epoll counts in milliseconds.
IDLE_LAG = 0.002
# With a larger allowance for a busy machine, a round would prove nothing.
NOISE_MAX = 0.25


@dataclass
class Record:
    """How one client has fared."""

    failures: Counter = field(default_factory=Counter)
    # By the kind of call, so that many quick renewals do not hide a slow list.
    latencies: dict = field(default_factory=lambda: defaultdict(list))
    # Whether one of the failures is a wrong result, which neither etcd's fate nor another round can excuse.
    is_wronged: bool = False

    def wrong(self, text):
        self.failures[text] += 1
        self.is_wronged = True

    def __str__(self):
        return "; ".join([f"{count} x {text}" for text, count in self.failures.most_common(3)] + [
            f"{kind}: p90 of {p90(times) * 1000:.0f} ms in {len(times)}" for kind, times in sorted(self.latencies.items())
        ]) or "no failure"

    def is_worse_than(self, other, noise=0):
        return not other.failures and (bool(self.failures) or any(
            kind not in self.latencies or p90(self.latencies[kind]) > FACTOR * p90(times, like=self.latencies[kind]) + ALLOWANCE + noise
            for kind, times in other.latencies.items()
            # If the other server has failed most writes, its watcher has had far less to receive.
            if kind != "event" or len(self.latencies.get(kind, ())) <= 2 * len(times)))


class Records(dict):
    """The records of a run by the client's name. `lag` is the p90 of how late the clients' timers fired,
    and `noise` is the latency that such a busy machine can add to a call."""

    def __init__(self, records, lag=0):
        super().__init__(records)
        self.noise = WAKEUPS * max(0, lag - IDLE_LAG)


def p90(times, like=None):
    """The p90 of nine calls is the slowest, while that of ten leaves the slowest out. So that one more call
    does not decide a comparison, the result is at the quantile at which the p90 of `like` really lies,
    unless `like` has far fewer calls, which is how a starved client looks."""
    count = len(like) if like and len(times) <= 1.5 * len(like) else len(times)
    return sorted(times)[math.ceil(math.ceil(count * 0.9) * len(times) / count) - 1]


def noise(records, reference):
    """Only what both runs saw is due to the machine, and not to one server."""
    return min(records.noise, reference.noise)


def payers(records, reference):
    """Returns the names of the clients that fare worse than in the reference."""
    allowed = min(noise(records, reference), NOISE_MAX)
    return {name for name, record in reference.items() if records.get(name, Record()).is_worse_than(record, allowed)}
