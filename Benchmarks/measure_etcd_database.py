"""The bytes that keep member/snap/db current on a large, quiet store. Then etcd gets the same directory and load."""

import pathlib
import re
import time

from kit import Cluster, Member, until
from kit.load import bench, fill

STORE_BYTES = 2 << 30
VALUE_BYTES = 10_000
SECONDS = 125
DAY = 86_400


def written(member: Member) -> int:
    return sum(map(int, re.findall(r"^wchar: (\d+)", pathlib.Path(f"/proc/{member.process.pid}/io").read_text(), re.MULTILINE)))


def run(member: Member) -> tuple[float, float]:
    """The gigabytes a day that the process writes, and by which the file grows, at ten Kubernetes writes a second."""
    file = member.data / "member/snap/db"
    began, before, size = time.monotonic(), written(member), file.stat().st_size
    bench(member.endpoint, "kubernetes", "--nodes=100", f"--duration={SECONDS}", "--compaction-interval=60")
    scale = DAY / (time.monotonic() - began) / 1e9
    return (written(member) - before) * scale, (file.stat().st_size - size) * scale


if __name__ == "__main__":
    cluster = Cluster(["apus"], flags=[f"--quota-backend-bytes={4 * STORE_BYTES}"])
    (only,) = cluster.members
    only.environment["ETCD_COMPATIBLE_WITH"] = "3.5"
    with cluster:
        fill(only.endpoint, STORE_BYTES // VALUE_BYTES, VALUE_BYTES)
        until(lambda: not only.metric("apus_etcd_db_replay_bytes"), 300, interval=1)
        total, growth = run(only)
        # The file is rewritten when it has grown by half, which costs up to three times its growth.
        print(f"Apus: {total:.1f} GB a day, of which {growth:.1f} are appends, plus up to {3 * growth:.1f} for rewrites")
        only.stop(300)
        only.kind = "etcd35"
        only.start().wait_ready(300)
        print(f"etcd: {run(only)[0]:.1f} GB a day")
