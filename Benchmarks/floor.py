"""The same loads on floor.c: what libuv, nghttp2 and fdatasync alone make of them."""

import pathlib
import subprocess
import tempfile
from collections.abc import Sequence

from figures import Figures
from kit.load import bench, process_seconds
from kit.ports import free_ports


def measure(arguments: Sequence[str], answer_bytes: float, is_durable: bool, seconds: int, members: int = 3) -> Figures:
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["gcc", "-O2", "-Wall", "-Werror", pathlib.Path(__file__).with_suffix(".c"), "-luv", "-lnghttp2",
                        f"-DFOLLOWERS={members - 1}", "-o", f"{folder}/floor"], check=True)
        (port,) = free_ports(1)
        command = [f"{folder}/floor", str(port), str(round(answer_bytes)), *([folder] if is_durable else [])]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as server:
            try:
                assert server.stdout
                # Its followers end with it.
                pids = [int(pid) for pid in server.stdout.readline().split()]
                before = sum(map(process_seconds, pids))
                report = bench(f"127.0.0.1:{port}", *arguments, f"--duration={seconds}")
                used = sum(map(process_seconds, pids)) - before
            finally:
                server.kill()
    assert not report["errors"], report
    row = report["results"].get("all") or next(iter(report["results"].values()))
    return {"rate": row["per_second"], "cpu_us": used / row["count"] * 1e6}


def measure_watch(watchers: int, seconds: int, event_bytes: int = 300) -> Figures:
    """Per event. Those of a put travel as its answer: the same bytes and syncs, on as many connections."""
    put = measure(["put", "--connections=4", "--streams=4"], watchers * event_bytes, True, seconds)
    return {"rate": put["rate"] * watchers, "cpu_us": put["cpu_us"] / watchers}
