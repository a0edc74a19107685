"""Counts the work of real members for each request, and fails if it exceeds budget.json."""

import argparse
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile

import workloads
from kit import BUILD
from lockstep import CALLGRIND, LockstepCluster, counts

BUDGET = pathlib.Path(__file__).with_suffix(".json")
# A count may exceed its budget by a share of it, plus an amount for each operation.
TOLERANCE = {"instructions": (0.04, 0), "allocations": (0.04, 0.05), "retains": (0.04, 0.5),
             "system calls": (0.05, 0.05), "peer messages": (0.05, 0.01)}
# Each sample lasts for one tick. Some ticks also hold periodic work, such as a commit of the store, so the lowest counts.
TICK, SAMPLES = 100, 4
# The events' row counts all members, so fewer ticks are free of periodic work. The lowest of four varied by 8 %.
MORE_SAMPLES = {workloads.events: 12}
LEADER, FOLLOWER, ALL = [0], [1], [0, 1, 2]
# For a cluster with and without TLS: the workloads, their rounds in each sample, and whose work each row counts.
WORKLOADS = {
    True: [(workloads.updates, 50, {"update": LEADER, "update, follower": FOLLOWER})],
    False: [(workloads.batched_puts, 1, {"put, 16 x 64": LEADER, "put, follower": FOLLOWER}),
            (workloads.batched_txns, 1, {"txn, 16 x 64": LEADER, "txn, follower": FOLLOWER}),
            (workloads.single_puts, 4, {"put, 128 x 1": LEADER}),
            (workloads.gets, 1, {"get, 16 x 64": LEADER}),
            (workloads.ranges, 10, {"range of 100": LEADER}),
            (workloads.keepalives, 4, {"keepalive": LEADER}),
            (workloads.events, 4, {"event, all members": ALL})],
}
# What no workload covers is counted in the program hot-paths, as the difference between two runs of these lengths.
SYNTHETIC = {"match": (1000, 5000), "client": (1600, 8000)}


def rounded(kind, count):
    return round(count, None if kind == "instructions" else 2)


def sample(cluster, workload, rounds):
    """Returns the number of operations, and each member's profile."""
    operations = []

    def work():
        for _ in range(rounds):
            operations.append(next(workload))
            cluster.advance(TICK // rounds)

    profiles = cluster.profile(work)
    return sum(operations), profiles


def measure_workload(cluster, start, rounds, rows, folder):
    cluster.disconnect()
    workload = start(cluster)
    next(workload)
    # The store commits what was written, and followers tell the leader whether they have watchers.
    cluster.rest(7)
    next(workload)
    samples = [sample(cluster, workload, rounds) for _ in range(MORE_SAMPLES.get(start, SAMPLES))]
    for row, members in rows.items():
        profiles = [(operations, "".join(each[member] for member in members)) for operations, each in samples]
        seen = [{kind: count / operations for kind, count in counts(profile).items()} for operations, profile in profiles]
        if folder:
            operations, each = samples[min(range(len(samples)), key=lambda index, seen=seen: seen[index]["instructions"])]
            (folder / re.sub(r"\W+", "-", row)).write_text(f"# {operations} operations\n{each[members[0]]}")
        yield row, {kind: rounded(kind, min(each[kind] for each in seen)) for kind in TOLERANCE}


def synthetic_counts(path, count):
    with tempfile.NamedTemporaryFile("r") as profile:
        done = subprocess.run([*CALLGRIND, f"--callgrind-out-file={profile.name}", BUILD / "hot-paths", path, str(count)],
                              capture_output=True, text=True, env=os.environ | {"SWIFT_DETERMINISTIC_HASHING": "1"}, check=False)
        assert done.returncode == 0, done
        return counts(pathlib.Path(profile.name).read_text())


def measure(folder):
    for tls, each in WORKLOADS.items():
        with LockstepCluster(tls) as cluster:
            for workload in each:
                yield from measure_workload(cluster, *workload, folder)
    for path, (few, more) in SYNTHETIC.items():
        short, long = synthetic_counts(path, few), synthetic_counts(path, more)
        yield path, {kind: rounded(kind, (long[kind] - short[kind]) / (more - few)) for kind in ("instructions", "retains")}


def check_audit_cost(folder):
    """Returns whether the audit log adds at most a tenth to the instructions of an update."""
    counted = []
    for row in ("update", "update, audited"):
        cluster = LockstepCluster(tls=True)
        for member in cluster.members if counted else ():
            member.flags += [f"--audit-log={member.data}.audit", "--audit-level=writes"]
        with cluster:
            ((_, figures),) = measure_workload(cluster, workloads.updates, 50, {row: LEADER}, folder)
            assert not counted or '"Txn"' in pathlib.Path(f"{cluster.members[0].data}.audit").read_text()
        counted.append(figures["instructions"])
        print(f"{row:20s}{counted[-1]:9,} instructions {counted[-1] / counted[0] - 1:+.1%}", flush=True)
    return counted[1] <= counted[0] * 1.1


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="make the counts the new budget")
    parser.add_argument("--profiles", type=pathlib.Path, help="an existing folder for the input of callgrind_annotate")
    parser.add_argument("--audit", action="store_true", help="only compare an update with and without the audit log")
    options = parser.parse_args()
    if options.audit:
        sys.exit(not check_audit_cost(options.profiles))
    budget, seen, failed = json.loads(BUDGET.read_text()), {}, False
    for row, figures in measure(options.profiles):
        seen[row] = figures
        print(f"{row:20s}" + "".join(f"{count:9,} {kind}" for kind, count in figures.items()), flush=True)
        for kind, allowed in {} if options.write else budget[row].items():
            share, amount = TOLERANCE[kind]
            if figures[kind] > allowed * (1 + share) + amount:
                print(f"  OVER BUDGET: {allowed:,} {kind}")
                failed = True
            elif figures[kind] < allowed * 0.9 - amount:
                print(f"  well below {allowed:,} {kind}: lower the budget with --write")
    if options.write:
        BUDGET.write_text("{\n" + ",\n".join(f'  "{row}": {json.dumps(figures)}' for row, figures in seen.items()) + "\n}\n")
    sys.exit(failed)


if __name__ == "__main__":
    main()
