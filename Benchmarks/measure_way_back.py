"""What --compatible-with costs under Kubernetes' traffic. Both clusters run at once, so other load affects them alike."""

import pathlib
import re
from concurrent.futures import ThreadPoolExecutor

from kit import Cluster, until
from kit.load import at_own_addresses, bench, cpu_seconds, fill

SECONDS = 150
KEYS = 5000
WRITES_PER_SECOND = 300
DISK_THREADS = ("apus-log", "apus-backend", "apus-way-back")


def totals(cluster: Cluster) -> list[float]:
    tasks = [task for member in cluster.members for task in pathlib.Path(f"/proc/{member.process.pid}/task").iterdir()]
    counters = "".join((task / "io").read_text() for task in tasks if (task / "comm").read_text().strip() in DISK_THREADS)
    # `write_bytes` counts dirtied page cache, and differs widely between runs that write the same WAL.
    written = sum(map(int, re.findall(r"^wchar: (\d+)", counters, re.MULTILINE)))
    return [cpu_seconds(cluster), written / 1e6, cluster.members[0].metric("apus_etcd_db_exports_total")]


def measure(setting: str) -> str:
    with at_own_addresses("apus", flags=[f"--compatible-with={setting}"]) as cluster:
        fill(cluster.endpoints[0], KEYS, 2000)
        until(lambda: not any(member.metric("apus_etcd_db_age_seconds") for member in cluster.members), 60, interval=1)
        before = totals(cluster)
        bench(",".join(cluster.endpoints), "kubernetes", f"--nodes={10 * WRITES_PER_SECOND}", f"--duration={SECONDS}",
              "--compaction-interval=20")
        cpu, written, exports = (end - start for start, end in zip(before, totals(cluster)))
    return f"--compatible-with={setting}: {cpu:.1f} s of CPU time, {written:.0f} MB written, {exports:.0f} exports"


if __name__ == "__main__":
    with ThreadPoolExecutor() as pool:
        print(*pool.map(measure, ["off", "3.5"]), sep="\n")
