"""Load on clusters of real processes by apus-bench, and what it costs their members."""

import collections
import contextlib
import itertools
import json
import os
import pathlib
import re
import resource
import subprocess
import time

from .cluster import Cluster
from .paths import BUILD

BENCH = BUILD / "apus-bench"
LARGE_QUOTA = ["--quota-backend-bytes", str(64 << 30)]
# Leases of settle() have numbers from here on.
settle_leases = itertools.count(1 << 40)


def at_own_addresses(kind, count=3, flags=(), **settings):
    """Members as on hosts of their own."""
    addresses = [f"127.0.0.{number + 1}" for number in range(count)]
    return Cluster((kind,) * count, flags=[*LARGE_QUOTA, *flags], peer_addresses=addresses, **settings)


def varint(value):
    out = b""
    while value > 0x7F:
        out += bytes([value & 0x7F | 0x80])
        value >>= 7
    return out + bytes([value])


def field(number, data):
    return varint(number << 3 | 2) + varint(len(data)) + data


def cpu_seconds(cluster):
    return sum(process_seconds(member.process.pid) for member in cluster.members)


def thread_seconds(cluster):
    """CPU time by the name and the ID of each member's threads."""
    times = collections.Counter()
    for member in cluster.members:
        for task in pathlib.Path(f"/proc/{member.process.pid}/task").iterdir():
            with contextlib.suppress(OSError):  # The thread has ended.
                times[(task / "comm").read_text().strip(), task.name] = int((task / "schedstat").read_text().split()[0]) / 1e9
    return times


def process_seconds(pid):
    """By the clock that clock_getcpuclockid(3) names: /proc counts in hundredths, too coarse for idle members."""
    return time.clock_gettime(~pid << 3 | 2)


def memory_mib(cluster, what="VmRSS"):
    total = 0
    for member in cluster.members:
        status = pathlib.Path(f"/proc/{member.process.pid}/status").read_text()
        total += int(re.search(rf"{what}:\s+(\d+)", status).group(1))
    return total / 1024


class NothingAnswered(AssertionError):
    """Every call of a load was refused, or waited for longer than the load went on."""


def bench(endpoint, *arguments):
    """What apus-bench reports; times are microseconds."""
    done = subprocess.run([str(BENCH), *arguments, "-e", endpoint, "--json", "--quiet"],
                          capture_output=True, text=True, timeout=900, check=False)
    # Without refusals it is no error to have no answer in time.
    nothing = '"results": {}' in done.stdout
    if done.returncode != 0 or nothing:
        kind = NothingAnswered if nothing else AssertionError
        raise kind(f"apus-bench {arguments}: {done.stdout}{done.stderr}")
    return json.loads(done.stdout)


def fill(endpoint, keys, size=256, access=()):
    """Puts every key of a key space once, a hundred to a transaction."""
    bench(endpoint, "txn", "--puts", "100", "--sequential", "--key-space", str(keys), "--total", str(keys // 100),
          "--connections=4", "--streams=8", "--value-size", str(size), *access)


def age(endpoint, keys, changes, size=1000, access=()):
    """Makes a store as months of use leave it: live records lie scattered among old ones."""
    fill(endpoint, keys, size=size, access=access)
    change(endpoint, keys, changes, size, access)


def change(endpoint, keys, changes, size=1000, access=()):
    """Puts so many values at random keys."""
    bench(endpoint, "put", "--key-space", str(keys), "--total", str(changes), "--connections=4", "--streams=64", "--value-size", str(size),
          *access)


def written_mib(folder):
    """What the disk below a folder has been sent, by everybody: for quiet machines.

    A process's own count (/proc/PID/io) is no help: Linux adds a whole large folio, up to 2 MiB, for each
    small write to a file whose pages were made in large ones (folio_account_dirtied).
    """
    device = os.stat(folder).st_dev
    fields = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()
    return int(fields[6]) * 512 / 1048576


def settle(cluster, endpoint, access=(), limit=40):
    """Waits until nothing that went before is still being worked off; returns whether that came about.

    Twice in a row a put and a linearizable read have to be answered within 20 ms, and the members have to take less
    than a fifth of a core together (etcd's take a tenth for these calls). A lease is granted each time: etcd 3.4 keeps
    the buffer of its last puts, and copies it for every read, until it commits something else.
    """
    started, quiet = time.monotonic(), 0
    while quiet < 2:
        before, since = cpu_seconds(cluster), time.monotonic()
        slowest = max(bench(endpoint, command, "--total", "3", "--prefix", "settle/", "--key-space", "1",
                            *access)["results"][command]["max"] / 1000 for command in ("put", "range"))
        time.sleep(0.15)
        bench(endpoint, "lease-grant", "--total", "1", "--first", str(next(settle_leases)), *access)
        time.sleep(0.15)
        busy = (cpu_seconds(cluster) - before) / (time.monotonic() - since)
        quiet = quiet + 1 if busy < 0.2 and slowest < 20 else 0
        waited = time.monotonic() - started
        if quiet == 0 and waited > 3:
            print(f"    not quiet after {waited:.0f} s: {busy:.0%} of a core, slowest answer {slowest:.0f} ms", flush=True)
        if quiet == 0 and waited > limit:
            return False
    return True


def drive(cluster, endpoint, arguments, seconds):
    """One load, the processor time that all members take for one of its calls, and what the disk is sent for it."""
    before, threads, written = cpu_seconds(cluster), thread_seconds(cluster), written_mib(cluster.folder)
    report = bench(endpoint, *arguments, "-d", str(seconds))
    used = cpu_seconds(cluster) - before
    ((busiest, _), busiest_used), = (thread_seconds(cluster) - threads).most_common(1)
    results = report["results"]
    row = results.get("all") or results.get("event") or next(iter(results.values()))
    return {"rate": row["per_second"], "p50": row["p50"], "p99": row["p99"], "failed": sum(report["errors"].values()),
            "unanswered": report["unanswered"], "cpu_us": used / max(row["count"], 1) * 1e6,
            "thread": busiest, "thread_us": busiest_used / max(row["count"], 1) * 1e6,
            "written": (written_mib(cluster.folder) - written) * 1048576 / max(row["count"], 1),
            "answer_bytes": report.get("received_bytes_per_call", 0), "put_p50": results.get("put", row)["p50"],
            "generator_us": report.get("generator_cpu_us_per_call") or report.get("generator_cpu_us_per_event")}


def resident(process):
    with open(f"/proc/{process.pid}/statm") as statm:
        return int(statm.read().split()[1]) * resource.getpagesize()
