"""The bytes that a member of a quiet cluster writes, scaled to a day. Apus and etcd run at the same time."""

import argparse
import concurrent.futures
import contextlib
import pathlib

from kit import Cluster
from kit.load import bench


def written_bytes(cluster: Cluster) -> float:
    """The members' mean of `write_bytes` in proc_pid_io(5)."""
    files = [pathlib.Path(f"/proc/{member.process.pid}/io").read_text().split() for member in cluster.members]
    return sum(int(words[words.index("write_bytes:") + 1]) for words in files) / len(files)


def bytes_per_put(cluster: Cluster, rate: int, seconds: int) -> float:
    endpoint = cluster.leader().endpoint
    # A new member first preallocates its files.
    bench(endpoint, "put", f"--rate={rate}", "-d", "5")
    before = written_bytes(cluster)
    bench(endpoint, "put", f"--rate={rate}", f"--total={rate * seconds}")
    return (written_bytes(cluster) - before) / (rate * seconds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kinds", default="apus,etcd35")
    parser.add_argument("--rate", type=int, default=2, help="puts per second")
    parser.add_argument("--seconds", type=int, default=60)
    options = parser.parse_args()
    kinds = options.kinds.split(",")
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor() as pool:
        clusters = [stack.enter_context(Cluster((kind,) * 3)) for kind in kinds]
        for kind, each in zip(kinds, pool.map(lambda cluster: bytes_per_put(cluster, options.rate, options.seconds), clusters)):
            print(f"| {kind} | {each / 1e3:.0f} KB per put | {each * options.rate * 86_400 / 1e9:.1f} GB per day |")


if __name__ == "__main__":
    main()
