"""No put is acknowledged before a quorum has synced it: a record of writes and syncs of real members says so."""

import os
import threading
import time

from kit import Cluster, open_channel, shims, until
from kit.load import field
from kit.slow_syncs import SlowSyncs
from Sweep.recording import record_file_calls

PUTS, CLIENTS = 300, 4


class RecordedCluster(Cluster):
    """Members whose log writes and syncs are recorded."""

    def start(self):
        shim = shims.build("sync_recorder", self.folder, "-O2")
        for member in self.members:
            member.record = self.folder / f"{member.name}.record"
            member.environment = {"LD_PRELOAD": str(shim), "SYNC_RECORD": str(member.record)}
        return super().start()


def durable_at(record):
    """When each marker was durable on this member: the end of the first sync begun after it was written."""
    written, durable = {}, {}
    for line in record.read_text().splitlines():
        kind, file, *rest = line.split()
        if kind == "W":
            written.setdefault(file, []).append((int(rest[0]), rest[1]))
            continue
        begun, ended = map(int, rest)
        covered = [marker for at, marker in written.get(file, []) if at <= begun]
        written[file] = [(at, marker) for at, marker in written.get(file, []) if at > begun]
        for marker in covered:
            durable.setdefault(marker, ended)
    return durable


def wait_until_segments_are_ready(cluster):
    """A new segment is filled and synced bit by bit, without any entry asking for it."""
    sizes = [None]

    def is_unchanged():
        sizes.append([member.record.stat().st_size for member in cluster.members])
        return sizes[-1] == sizes[-2]

    until(is_unchanged, 20, "end of the syncs", interval=0.5)


def test_a_quorum_syncs_before_the_answer():
    acknowledged = {}
    with RecordedCluster() as cluster:
        endpoint = cluster.leader().endpoint

        def client(first):
            put = open_channel(endpoint).unary_unary("/etcdserverpb.KV/Put")
            for number in range(first, PUTS, CLIENTS):
                marker = f"mark-{number:06d}"
                put(field(1, b"sync-order") + field(2, marker.encode()), timeout=20)
                acknowledged[marker] = time.clock_gettime_ns(time.CLOCK_MONOTONIC)

        threads = [threading.Thread(target=client, args=(each,)) for each in range(CLIENTS)]
        for each in threads:
            each.start()
        for each in threads:
            each.join()
        members = [durable_at(member.record) for member in cluster.members]
    assert len(acknowledged) == PUTS
    for marker, answered in acknowledged.items():
        synced = sum(member.get(marker, answered + 1) <= answered for member in members)
        assert synced >= 2, f"{marker} was acknowledged with {synced} of 3 members synced"


def test_the_record_can_tell():
    """Without syncs no put is known to be durable: the test above would fail."""
    with RecordedCluster(flags=["--unsafe-no-fsync"]) as cluster:
        put = open_channel(cluster.leader().endpoint).unary_unary("/etcdserverpb.KV/Put")
        wait_until_segments_are_ready(cluster)
        put(field(1, b"sync-order") + field(2, b"mark-000000"), timeout=20)
        assert all("mark-000000" not in durable_at(member.record) for member in cluster.members)


def test_a_huge_value_file_is_synced_before_it_loses_its_end():
    """A power cut could otherwise bring back its name as a snapshot, for an incomplete file."""
    with Cluster(["apus"]) as cluster:
        member = cluster.members[0]
        cluster.ctl("put", "key", "x" * 2000, check=True)
        member.stop()
        file, = member.store_tree.parent.glob("values-*")
        os.truncate(file, 1 << 32)
        trace = record_file_calls(member)
        member.start().wait_ready()
        until(lambda: file.stat().st_size < 1 << 32, 20, "cut of the file")
        member.stop()
        assert [line.split("\t")[1] for line in trace.read_text().splitlines() if file.name in line] == ["sync", "write"]


def test_a_restart_on_a_slow_disk_needs_few_syncs():
    syncs = []

    def delay():
        syncs.append(time.monotonic())
        return 0.1

    with Cluster(["apus"]) as cluster:
        member = cluster.members[0]
        member.stop()
        SlowSyncs(member.start, delay)
        member.wait_ready()
        until(lambda: time.monotonic() - syncs[-1] > 0.5, 20, "end of the syncs")
        # Nine come before the member listens, two before it serves, and two with each commit of the store.
        assert 9 <= len(syncs) <= 16
