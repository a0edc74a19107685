"""Instructions per call on each thread of a leader, counted by valgrind. For docs/performance.md, not for tests."""

import pathlib
import subprocess

from figures import number_in
from harness import Cluster
from load import bench, fill

CALLS = 10_000


def count(threads: int) -> None:
    # Under valgrind every call would be worth a line in the log.
    cluster = Cluster(flags=["--election-timeout=3000", "--warning-apply-duration=1m", "--warning-unary-request-duration=1m"])
    leader = cluster.members[0]
    leader.flags = [f"--io-threads={threads}"]
    with cluster:
        fill(leader.endpoint, 10_000)
        leader.stop()
        cluster.prefix = ["valgrind", "--tool=callgrind", "--separate-threads=yes", "--fair-sched=yes",
                          f"--callgrind-out-file={cluster.folder}/counts"]
        leader.start().wait_ready()
        cluster.ctl("move-leader", f"{leader.status()['header']['member_id']:x}", check=True)
        # valgrind numbers threads as they begin.
        tasks = sorted(pathlib.Path(f"/proc/{leader.process.pid}/task").iterdir(), key=lambda task: int(task.name))
        names = ["loop", *((task / "comm").read_text().strip() for task in tasks[1:])]
        for part, command in enumerate(("range", "put"), 1):
            for action in ("--zero", "--dump"):
                bench(leader.endpoint, command, "--connections=16", "--streams=64", "--key-space=10000", f"--total={CALLS}")
                subprocess.run(["callgrind_control", action, str(leader.process.pid)], check=True, capture_output=True)
            assert cluster.leader() is leader
            counts = {names[int(file.name.split("-")[1]) - 1]: number_in(file.read_text(), r"^totals: (\d+)") // CALLS
                      for file in sorted(cluster.folder.glob(f"counts.{part}-*"))}
            print(f"--io-threads={threads} {command}:", ", ".join(f"{name} {each:,}" for name, each in counts.items() if each >= 100))


if __name__ == "__main__":
    for threads in (1, 4):
        count(threads)
