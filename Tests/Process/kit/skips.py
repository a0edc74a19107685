"""A pytest plugin. With APUS_STRICT_SKIPS=1, as in CI, a skip fails unless its reason is listed here."""

import os
import re

import pytest

# The case does not exist on that etcd, so no machine could run it.
NOT_ON_ETCD = [
    "etcd leaves the second message unread",
    "RangeStream came with etcd 3.7",
    "this etcd allows only one learner",
    "v3 discovery came with etcd 3.6",
]
ALLOWED = [
    *NOT_ON_ETCD,
    # `scripts/test release` runs it.
    "a measurement: APUS_IDLE",
    # Another conformance test has failed, or was not selected.
    "needs the whole suite",
    # The machine was too busy to compare latencies. A wrong result still fails.
    r"seed \d+: not judged",
    # These depend on the file systems that the kernel has.
    "cannot mount with",
    "the file system does not share WAL segments",
]


def judged(report):
    if report.skipped and os.environ.get("APUS_STRICT_SKIPS") == "1":
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if not any(re.match(pattern, reason) for pattern in ALLOWED):
            report.outcome = "failed"
            report.longrepr = f"CI may not skip this test: {reason}\nProvide what it needs, or list the reason in Tests/Process/kit/skips.py."
    return report


# The innermost wrapper, because pytest-rerunfailures drops a failure that its own wrapper has not seen.
@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_makereport():
    return judged((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report():
    return judged((yield))
