"""Values at the edges of their types, and the checks that the tests of boundary values share."""

import contextlib
import ctypes
import json
import re
import subprocess

import pytest

from .client import get
from .crashes import crash_in
from .paths import ROOT
from .waiting import poll

INT64_MAX = 2**63 - 1
# Where each value costs a process, CI takes only the first few of a list, and the extended tests take all.
INTEGERS = [INT64_MAX, -2**63, 0, 2**64 - 1, 1, -1, 2**31 - 1, -2**31, 2**32 - 1, 2**32, 2**62, 2**63, 2**64]
NUMBERS = [*map(str, INTEGERS), "8191PiB"]
FLOATS = ["1e308", "1e-320", "nan", "inf", "-1e308", "0", str(INT64_MAX)]
DURATIONS = [f"{INT64_MAX}ns", f"{-2**63}ns", "0s", "1ns", "-1ns", f"{2**31}ms", f"{2**63}ns"]
# As paths, these stay inside the working directory. The third is not UTF-8.
TEXTS = ["", str(INT64_MAX), "\udcff\u0301%", "x" * 5000, str(-2**63), str(2**64 - 1), "f" * 16, ",", "=", ":", "0",
         f"{INT64_MAX}.{INT64_MAX}.{INT64_MAX}", f"{INT64_MAX}ns", f"{INT64_MAX}ns ago", "9999-12-31T23:59:59-23:59"]
ADDRESSES = ["", "http://127.0.0.1:65536", "http://127.0.0.1:0", "127.0.0.1:65536", "http://127.0.0.1:-1",
             f"http://127.0.0.1:{2**64}", "http://[::1", "unix://" + "x" * 200 + ":0"]
# No query can be made for these, because a label has at most 63 bytes.
DOMAINS = ["", "x" * 300]

QUICK = ["--unsafe-no-fsync", "--bcrypt-cost=4", "--heartbeat-interval=10", "--election-timeout=100"]
BREADTHS = pytest.mark.parametrize("is_full", [False, pytest.param(True, marks=pytest.mark.extended)], ids=["few", "all"])


def texts_for(name):
    """A setting that names a host gets no arbitrary text, which could be some machine's name or number."""
    if "srv" in name:
        return DOMAINS
    return ADDRESSES if re.search(r"urls|-url|endpoint|addr|against|destination|cors|discovery$", name) else TEXTS


def source(*patterns):
    """The text of the source files that hold a table which no program prints."""
    return "".join(path.read_text() for pattern in patterns for path in sorted((ROOT / "Sources").glob(pattern)))


def methods():
    """The case, the service and the name of each RPC in the member's table."""
    services = dict(re.findall(r'case (\w+) = "([\w.]+)"', source("**/MethodProperties.swift")))
    rows = re.findall(r'case \.(\w+):\s+Row\(\s*\.(\w+), "(\w+)"', table := source("**/APIMethod.swift"))
    assert 0 < len(rows) == table.count(" Row("), "the table in APIMethod.swift has another form now: adapt this function"
    return [(case, services[service], name) for case, service, name in rows]


@contextlib.contextmanager
def own_network():
    """Gives this thread, and what it starts, a network with only a loopback interface. A program that falls back to
    a default address then reaches nothing but the test's own processes."""
    library, network = ctypes.CDLL(None), 0x40000000  # CLONE_NEWNET
    with open("/proc/thread-self/ns/net") as before:
        if library.unshare(network):
            pytest.skip("needs the right to create namespaces")
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            assert library.setns(before.fileno(), network) == 0


def call(member, path, **fields):
    """A request to the JSON gateway that must succeed."""
    status, text, _ = get(member.client_port, f"/v3/{path}", "POST", body=json.dumps(fields), timeout=60)
    assert status == 200, f"{path}: {text}"
    return json.loads(text)


def populate(member):
    """Creates something for each request to find: lease 7, and a key, a user and a role named `a`."""
    call(member, "lease/grant", ID=7, TTL=3600)
    for _ in range(3):
        call(member, "kv/put", key="YQ==", value="YQ==", lease=7)
    for name in ("a", "root"):
        call(member, "auth/user/add", name=name, password="a")
        call(member, "auth/role/add", name=name)
        call(member, "auth/user/grant", user=name, role=name)
    call(member, "auth/role/grant", name="a", perm={"permType": 2, "key": "YQ==", "range_end": "eg=="})


@contextlib.contextmanager
def naming(member, case):
    """Adds the case and the member's crash report to a failure."""
    try:
        yield
        assert member.process.poll() is None
    except Exception as error:
        poll(lambda: member.process.poll() is not None, 2)
        raise AssertionError(f"{error!r:.300} at or just before {case!r:.1500}\n{crash_in(member.log_text())}") from None
