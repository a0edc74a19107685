"""A member that crashes says where, and ends."""

import contextlib
import os
import re
import signal
import subprocess

import pytest
from kit import PATH, PROGRAMS, ROOT, Cluster, crashes


# The store's own handler sees SIGSEGV first.
@pytest.mark.parametrize("number", [signal.SIGILL, signal.SIGSEGV, signal.SIGQUIT], ids=lambda number: number.name)
def test_the_report_has_a_stack_that_the_symbols_resolve(number):
    with Cluster(("apus",)) as cluster:
        cluster.ctl("put", "k", "v", check=True)
        report = crashes.crash(cluster.members[0], number)
    assert re.match(rf"crash: {number.name} in Apus \d+\.\d+\.\d+, commit ", report)
    threads = re.findall(r"^thread \d+ \(.+\):$", report, re.MULTILINE)
    assert len(threads) > 1 if number == signal.SIGQUIT else len(threads) == 1
    assert any("Apus" in name for name in crashes.functions(report, PROGRAMS["apus"])), report


def test_it_ends_although_nothing_reads_its_errors(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    cluster = Cluster(("apus",), flags=["--log-outputs=stdout"])
    cluster.prefix = ["sh", "-c", 'exec "$@" 2>"$0"', str(tmp_path / "pipe")]
    with os.fdopen(os.open(tmp_path / "pipe", os.O_RDWR | os.O_NONBLOCK), "wb") as pipe, cluster:
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(pipe.fileno(), bytes(4096))
        crashes.end(cluster.members[0].process, signal.SIGILL)


HANDLER = ROOT / "Sources/CLibraries/CCrash"


def report_of(*command):
    done = subprocess.run(["prlimit", "--core=0", f"--stack={1 << 20}", *command], capture_output=True, text=True,
                          timeout=60, env={"PATH": PATH}, check=False)
    assert done.returncode == -signal.SIGSEGV, done
    return done.stderr


@pytest.fixture(scope="module")
def handler(tmp_path_factory):
    folder = tmp_path_factory.mktemp("handler")
    subprocess.run(["clang", "-c", "-O2", "-fPIC", f"-I{HANDLER}/include", *HANDLER.glob("*.c")], cwd=folder, check=True)
    return list(folder.glob("*.o"))


# The tarball's programs are static, and reach the C library's pthread_create in another way.
# Some of the functions that Swift generates have no unwind tables.
@pytest.mark.parametrize("option", ["-pie", "-static-pie", "-fno-asynchronous-unwind-tables"])
def test_a_stack_overflow_is_reported_with_the_callers_of_the_recursion(handler, option, tmp_path):
    program = tmp_path / "overflow"
    subprocess.run(["clang", option, "-fuse-ld=lld", "-Wl,--gc-sections", f"-I{HANDLER}/include", *handler,
                    ROOT / "Tests/Process/System/Operations/overflow.c", "-o", program], check=True)
    for thread in ("main", "thread"):
        report = report_of(program, thread)
        assert re.search(r"^stack overflow: the thread has used all \d{3,4} KiB", report, re.MULTILINE), report
        assert re.search(r"repeat those above: \d{3}\)", report), report
        assert {"recurse", "begin_recursion"} <= set(crashes.functions(report, program)), report
    report = report_of(program, "null")
    assert report.startswith("crash: SIGSEGV") and "stack overflow" not in report


def test_a_stack_overflow_is_reported_in_the_task_pool(handler, tmp_path):
    (tmp_path / "main.swift").write_text("""
        func recurse(_ depth: Int) -> Int { depth < 0 ? 0 : recurse(depth + 1) + 1 }
        apus_report_crashes("a test")
        print(await Task.detached { recurse(0) }.value)""")
    subprocess.run(["swiftc", "main.swift", *handler, "-import-objc-header", HANDLER / "include/crash.h"],
                   cwd=tmp_path, check=True)
    report = report_of(tmp_path / "main")
    assert "stack overflow" in report and "recurse" in "".join(crashes.functions(report, tmp_path / "main")), report
