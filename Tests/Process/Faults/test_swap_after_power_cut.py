"""etcd starts on whatever a power cut leaves of a member with --compatible-with, and has every acknowledged write."""

import os
import random
import subprocess

import pytest
from kit import Cluster, until
from kit.swaps import ETCDS, PATIENCE, Traffic, minor_version, put

from .injectors import FaultCluster

TIMERS = ["--heartbeat-interval=20", "--election-timeout=100", "--snapshot-count=10"]
# The process ends right after each rename of a rewrite, at each of the three syncs of an append, and at any other moment.
ENDS = [*(("rename", name, "killed", 0, 1) for name in ("etcd-db.json", "db.tmp.export", ".snap.tmp")), None,
        *(("sync", "snap/db", "kill", passing, 1) for passing in range(3))]


@pytest.mark.parametrize("etcd", ETCDS)
def test_etcd_starts_after_a_power_cut(etcd):
    flags = [*TIMERS, f"--compatible-with={minor_version(etcd)}", "--etcd-db-max-age=100ms"]
    with FaultCluster(1, flags, powered=True) as cluster:
        (member,) = cluster.members
        traffic = Traffic([member])
        # A small file would be rewritten instead of appended to.
        put(member, "large", "x" * 1_400_000)
        for seed in range(int(os.environ.get("APUS_POWER_CUTS", len(ENDS)))):
            rng = random.Random(seed)
            member.start().wait_ready(PATIENCE)
            with traffic:
                traffic.wait_for(rng.randint(5, 25))
                if end := ENDS[seed % len(ENDS)]:
                    member.disk(end)
                    if end[0] == "rename":
                        cluster.ctl("defrag")
                    until(lambda: not member.running, PATIENCE, "export")
                member.kill()
            member.disk()
            # etcd repairs only whole sectors that are missing (`isTornEntry` in wal/decoder.go).
            member.disk_image.cut(rng, rng.choice(["none", "all", "sectors"]))
            copy = Cluster([etcd], TIMERS)
            subprocess.run(["cp", "-a", "--sparse=always", member.data, copy.members[0].data], check=True)
            with copy:
                traffic.check(copy.members)
