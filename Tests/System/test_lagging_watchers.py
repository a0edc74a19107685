"""A compaction overtakes a watcher whose client reads more slowly than others write."""

import contextlib
import subprocess
import time

import grpc
from harness import Cluster
from load import BENCH, LARGE_QUOTA

VALUE_BYTES = 100_000
READ_BYTES_PER_SECOND = 4e6
YIELDS = "slowing writes down for lagging watchers"
THROTTLES = "apus_watch_throttles_writes"


def test_it_gets_every_event_and_slows_down_no_other_member(api):
    with Cluster(("apus", "apus"), flags=LARGE_QUOTA) as cluster, contextlib.ExitStack() as stack:
        written, watched = cluster.leader(), cluster.followers()[0]
        # Without the option, gRPC would buffer many megabytes for a client that reads slowly.
        channel = stack.enter_context(grpc.insecure_channel(watched.endpoint, options=[("grpc.http2.bdp_probe", 0)]))
        kv = api.grpc.KVStub(stack.enter_context(grpc.insecure_channel(written.endpoint)))
        for _ in range(600):
            compacted = kv.Put(api.rpc.PutRequest(key=b"big", value=bytes(VALUE_BYTES)), timeout=30).header.revision
        writer = stack.enter_context(subprocess.Popen([BENCH, "put", "-e", written.endpoint, "--rate=300", "--duration=120", "--quiet"]))
        stack.callback(writer.kill)

        create = api.rpc.WatchCreateRequest(key=b"big", start_revision=2)
        stream = api.grpc.WatchStub(channel).Watch(iter([api.rpc.WatchRequest(create_request=create)]), timeout=120)
        revisions, is_overtaken, has_throttled = [], False, False
        while compacted not in revisions:
            response = next(stream)
            assert not response.canceled
            revisions += [event.kv.mod_revision for event in response.events]
            if len(revisions) > 150 and not is_overtaken:
                kv.Compact(api.rpc.CompactionRequest(revision=compacted), timeout=30)
                is_overtaken = True
            has_throttled = has_throttled or (is_overtaken and watched.metric(THROTTLES) == 1)
            time.sleep(len(response.events) * VALUE_BYTES / READ_BYTES_PER_SECOND)
        assert revisions == list(range(2, compacted + 1))
        assert writer.poll() is None and has_throttled
        assert YIELDS not in written.log_since_start()
