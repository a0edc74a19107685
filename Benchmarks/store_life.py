"""Takes a store that exceeds its memory through the steps whose cost should follow the change, not the store."""

import contextlib
import os
import pathlib
import sys
import time
from collections.abc import Iterator
from itertools import pairwise

import grpc
from figures import Figures, number_in
from kit import Background, Cluster, Member, protos, until
from kit.cgroups import MemoryGroup
from kit.client import Client
from kit.load import LARGE_QUOTA, memory_mib, process_seconds, written_mib

VALUE_BYTES = 2000
KEYS_PER_TXN = 25
PATIENCE = 3600
API = protos.load()


class LightClient(Background):
    """Puts 50 times a second, and notes when it succeeded."""

    def __init__(self, member: Member) -> None:
        super().__init__(pause=0.02)
        self.client, self.times = Client(API, member.endpoint), [time.monotonic()]

    def step(self, _: int, number: int) -> None:
        with contextlib.suppress(grpc.RpcError):
            self.client.put(b"light", b"%d" % number, timeout=30)
            self.times.append(time.monotonic())

    @property
    def longest_pause(self) -> float:
        return max(later - earlier for earlier, later in pairwise([*self.times, time.monotonic()]))


class Life:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.member = cluster, cluster.members[0]
        self.client = Client(API, self.member.endpoint)
        self.steps: Figures = {}

    def put(self, numbers: range) -> None:
        """One key in 250 is a secret. The order of keys is not that of their revisions."""
        value, pending = os.urandom(VALUE_BYTES), []
        for first in range(0, len(numbers), KEYS_PER_TXN):
            keys = [b"%s/%08x" % (b"pods" if number % 250 else b"secrets", number * 2654435761 % (1 << 32))
                    for number in numbers[first:first + KEYS_PER_TXN]]
            request = API.rpc.TxnRequest(success=[{"request_put": {"key": key, "value": value}} for key in keys])
            pending.append(self.client.kv.Txn.future(request, timeout=PATIENCE))
            if len(pending) > 32:
                pending.pop(0).result()
        for each in pending:
            each.result()

    def compact(self) -> None:
        revision = self.client.get(b"none", timeout=PATIENCE).header.revision
        self.client.kv.Compact(API.rpc.CompactionRequest(revision=revision, physical=True), timeout=PATIENCE)

    def delete_secrets(self) -> None:
        secrets = {"key": b"secrets/", "range_end": b"secrets0"}
        request = API.rpc.WatchRequest(create_request=secrets | {"prev_kv": True})
        stream = API.grpc.WatchStub(self.client.channel).Watch(iter([request]), timeout=PATIENCE)
        next(stream)
        deleted = self.client.kv.DeleteRange(API.rpc.DeleteRangeRequest(**secrets), timeout=PATIENCE).deleted
        assert sum(len(event.prev_kv.value) for event in next(stream).events) == deleted * VALUE_BYTES
        stream.cancel()

    def start_cold(self) -> None:
        self.member.kill()
        os.sync()
        for path in self.member.data.rglob("*"):
            if path.is_file():
                with path.open() as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.member.start().wait_ready(PATIENCE)
        until(lambda: self.client.get(b"none"), PATIENCE, despite=grpc.RpcError)

    def join(self) -> None:
        """The joiner has no memory limit."""
        self.cluster.prefix = []
        joiner = self.cluster.add(self.member.kind, "joiner", learner=True)
        client = Client(API, joiner.endpoint)
        until(lambda: client.get(b"light", serializable=True).count, PATIENCE, despite=grpc.RpcError, interval=0.2)
        files = {each.st_ino: each.st_blocks for each in map(os.stat, joiner.data.rglob("*"))}
        self.steps["joiner"] = {"cpu-s": round(process_seconds(joiner.process.pid), 1), "disk-mib": sum(files.values()) >> 11}

    @contextlib.contextmanager
    def measured(self, name: str) -> Iterator[None]:
        """Records the first member's costs, and what all processes have written to its disk."""
        def totals() -> tuple[float, float]:
            pid = self.member.process.pid
            return process_seconds(pid), number_in(pathlib.Path(f"/proc/{pid}/io").read_text(), r"^read_bytes: (\d+)") / (1 << 20)

        process, before, written, began = self.member.process, totals(), written_mib(self.cluster.folder), time.monotonic()
        with LightClient(self.member) as light:
            yield
            took, pause = time.monotonic() - began, light.longest_pause
        seconds, read = (now - (then if process is self.member.process else 0) for now, then in zip(totals(), before, strict=True))
        self.steps[name] = {"took-s": round(took, 1), "cpu-s": round(seconds, 2), "read-mib": round(read),
                            "written-mib": round(written_mib(self.cluster.folder) - written), "pause-s": round(pause, 2)}
        print(f"{self.member.kind}, {name}: {self.steps[name]}", file=sys.stderr)


def life(kind: str, keys: int) -> Figures:
    """The page cache holds about a quarter of the store."""
    group = MemoryGroup()
    if not group.is_available:
        return {"not measured": f"it needs {group.NEEDS}"}
    cluster = Cluster((kind,), flags=[*LARGE_QUOTA, "--snapshot-count=1000"])
    cluster.prefix = group.prefix
    with group.created(), cluster:
        store = Life(cluster)
        store.put(range(keys))
        # A member keeps 5,000 entries for followers, and with these a joiner needs a snapshot also in a small store.
        for _ in range(6000):
            store.client.put(b"light", b"", timeout=PATIENCE)
        store.compact()
        store.start_cold()
        group.limit(int(memory_mib(cluster, "RssAnon") * 2 + 64) * (1 << 20) + keys * VALUE_BYTES // 4)
        with store.measured("start after a crash"):
            store.start_cold()
        # Apus reads its newest values ahead after a start.
        time.sleep(10)
        with store.measured("delete 0.4 %, watched"):
            store.delete_secrets()
        store.put(range(1, keys, 100))
        with store.measured("compact 1 %"):
            store.compact()
        with store.measured("defragment"):
            store.client.maintenance.Defragment(API.rpc.DefragmentRequest(), timeout=PATIENCE)
        with store.measured("join"):
            store.join()
    return store.steps
