"""The deletion of a large prefix reaches watchers whole and with its previous values, within the memory budget."""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import re
import resource
import shutil
import signal
import time

import grpc
import pytest
from kit import Cluster, http2, until
from kit.client import Client
from kit.disks import mounted
from kit.store_files import flip

KEYS = 3000
HELD = 'apus_memory_budget_used_bytes{use="responses"}'
WATCHERS = "etcd_debugging_mvcc_watcher_total"
WATCHED = {"key": b"k", "range_end": b"l", "prev_kv": True}
DELETED = {"key": b"k", "range_end": b"l"}


def key(number):
    return b"k%05d" % number


@contextlib.contextmanager
def filled(api, size):
    """Yields a member, its client and its pairs, of which some have several versions and one is empty."""
    with Cluster(["apus"], flags=[f"--memory-budget={32 << 20}"]) as cluster:
        client, pairs = Client(api, cluster.endpoints[0]), {}
        for numbers in range(KEYS), range(0, KEYS, 30), range(0, KEYS, 60):
            for at in range(0, len(numbers), 25):
                new = {key(number): key(number + at) * (size * ((number + len(numbers)) % 5) // 12) for number in numbers[at:at + 25]}
                client.kv.Txn(api.rpc.TxnRequest(success=[{"request_put": {"key": name, "value": value}} for name, value in new.items()]), timeout=30)
                pairs |= new
        yield cluster.members[0], client, pairs


def watch(api, channel, compression=None, **fields):
    request = api.rpc.WatchRequest(create_request=WATCHED | fields)
    stream = api.grpc.WatchStub(channel).Watch(iter([request]), timeout=90, compression=compression)
    assert next(stream).created
    return stream


def previous(events):
    return {event.prev_kv.key: event.prev_kv.value for event in events}


def held_value_files(member):
    return set(re.findall(r"values-\S+", pathlib.Path(f"/proc/{member.process.pid}/maps").read_text()))


def delete_with_stalled_watch(api, member, connection):
    client, watchers = Client(api, member.endpoint), member.metric(WATCHERS)
    # This commits the values. Those that are still in the write buffer would be copied.
    client.maintenance.Hash(api.rpc.HashRequest(), timeout=60)
    connection.send_all(b"/etcdserverpb.Watch/Watch", [api.rpc.WatchRequest(create_request=WATCHED).SerializeToString()])
    until(lambda: member.metric(WATCHERS) > watchers)
    return client.kv.DeleteRange(api.rpc.DeleteRangeRequest(**DELETED), timeout=30).header.revision


def read_bytes(connection, count):
    connection.socket.sendall(http2.frame(http2.WINDOW, 0, connection.stream, count.to_bytes(4)))
    received = bytearray()
    for kind, _, payload in connection.frames():
        received += payload if kind == http2.DATA else b""
        if len(received) >= count:
            break
    return received


def read_responses(api, connection, count, start=b""):
    connection.socket.sendall(http2.frame(http2.WINDOW, 0, connection.stream, (1 << 30).to_bytes(4)))
    received, responses = bytearray(start), []
    for kind, _, payload in connection.frames():
        received += payload if kind == http2.DATA else b""
        responses += map(api.rpc.WatchResponse.FromString, http2.take_messages(received))
        if len(responses) >= count:
            break
    return responses[:count]


def test_every_kind_of_watcher_gets_the_values_and_then_the_next_event(api):
    with filled(api, 1500) as (member, client, pairs):
        streams = [watch(api, client.channel), watch(api, client.channel, grpc.Compression.Gzip)]
        fragmented = watch(api, client.channel, fragment=True)
        revision = client.kv.DeleteRange(api.rpc.DeleteRangeRequest(**DELETED), timeout=30).header.revision
        client.put(key(0), b"next", timeout=30)
        streams.append(watch(api, client.channel, start_revision=revision))
        for stream in streams:
            events = next(stream).events
            assert len(events) == KEYS and previous(events) == pairs
            assert next(stream).events[0].kv.value == b"next"
        fragments = [next(fragmented)]
        while fragments[-1].fragment:
            fragments.append(next(fragmented))
        assert len(fragments) > 1 and previous(event for each in fragments for event in each.events) == pairs

        with contextlib.closing(http.client.HTTPConnection(member.endpoint, timeout=60)) as gateway:
            create = {"key": "aw==", "range_end": "bA==", "prev_kv": True, "start_revision": revision}
            gateway.request("POST", "/v3/watch", json.dumps({"create_request": create}))
            lines = gateway.getresponse()
            assert json.loads(lines.readline())["result"]["created"]
            records = [event["prev_kv"] for event in json.loads(lines.readline())["result"]["events"]]
            assert {base64.b64decode(each["key"]): base64.b64decode(each.get("value", "")) for each in records} == pairs
        client.channel.close()
        until(lambda: member.metric(HELD) == 0)


@pytest.mark.parametrize(("is_physical", "fits_memory"), [(False, False), (True, False), (True, True)])
def test_a_compaction_overtakes_a_client_that_reads_slowly(api, is_physical, fits_memory):
    with filled(api, 1000 if fits_memory else 20_000) as (member, client, pairs), contextlib.closing(http2.Connection(member.endpoint)) as connection:
        revision = delete_with_stalled_watch(api, member, connection)
        until(lambda: member.metric(HELD) > 0)
        client.kv.Compact(api.rpc.CompactionRequest(revision=revision, physical=is_physical), timeout=30)
        if is_physical:
            client.maintenance.Defragment(api.rpc.DefragmentRequest(), timeout=60)
            assert not list(member.store_tree.parent.glob("values-*"))
        client.put(key(0), b"next", timeout=30)
        assert member.metric(HELD) < (8 if fits_memory else 2) << 20

        _, deletion, following = read_responses(api, connection, 3)
        assert [event.kv.key for event in deletion.events] == sorted(pairs) and following.events[0].kv.value == b"next"
        assert previous(deletion.events) == pairs
        until(lambda: not held_value_files(member))
        until(lambda: member.metric(HELD) == 0)


@contextlib.contextmanager
def overtaken_on_a_small_disk(api, tmp_path, live_bytes=0, is_in_wal=False):
    """A compaction has removed 20 MB of values that the connection has yet to read. They were written between live ones."""
    cluster = Cluster(["apus"], flags=[f"--memory-budget={32 << 20}", "--max-wals=1", "--snapshot-count=10", "--snapshot-catchup-entries=1"])
    member, = cluster.members
    member.data = tmp_path / "disk/data"
    with (mounted(tmp_path / "disk", "mount", "-t", "tmpfs", "-o", "size=600m", "tmpfs"), cluster,
          contextlib.closing(http2.Connection(member.endpoint)) as connection):
        client = Client(api, member.endpoint)
        for number in range(200):
            client.put(key(number), bytes(100_000), timeout=30)
            client.put(b"other%d" % number, bytes(live_bytes), timeout=30)
        if not is_in_wal:
            client.maintenance.Defragment(api.rpc.DefragmentRequest(), timeout=60)
        revision = delete_with_stalled_watch(api, member, connection)
        client.kv.Compact(api.rpc.CompactionRequest(revision=revision, physical=True), timeout=30)
        yield member, client, connection


def make_disk_tight(member):
    with member.data.with_name("other").open("w") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(member.data).free - (200 << 20))


@pytest.mark.parametrize(("live_bytes", "is_in_wal", "defragments"), [(200_000, False, False), (0, True, False), (0, True, True)])
def test_a_tight_disk_costs_no_value_in_a_file_that_stays_anyway(api, tmp_path, live_bytes, is_in_wal, defragments):
    with overtaken_on_a_small_disk(api, tmp_path, live_bytes, is_in_wal) as (member, client, connection):
        if defragments:
            client.maintenance.Defragment(api.rpc.DefragmentRequest(), timeout=60)
        make_disk_tight(member)
        # The store looks at the disk with each tick.
        time.sleep(1.5)
        assert previous(read_responses(api, connection, 2)[1].events) == {key(number): bytes(100_000) for number in range(200)}


@pytest.mark.parametrize("is_in_wal", [True, False])
def test_a_tight_disk_waits_until_the_wal_can_be_listed_and_follows_its_symlinks(api, tmp_path, is_in_wal):
    with overtaken_on_a_small_disk(api, tmp_path, is_in_wal=is_in_wal) as (member, client, connection):
        client.maintenance.Defragment(api.rpc.DefragmentRequest(), timeout=60)
        wal = member.data / "member/wal"
        (wal / "loop").symlink_to("loop")
        for segment in list(wal.glob("*.wal")):
            segment.symlink_to(segment.rename(member.data.with_name(segment.name)))
        limits = resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
        make_disk_tight(member)
        time.sleep(1)
        resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE, limits)
        if not is_in_wal:
            until(lambda: not held_value_files(member))
            return
        time.sleep(1)
        assert previous(read_responses(api, connection, 2)[1].events) == {key(number): bytes(100_000) for number in range(200)}


@pytest.mark.parametrize("rest_fits_memory", [False, True])
def test_a_tight_disk_gets_the_space_of_unsent_values_back(api, tmp_path, rest_fits_memory):
    with overtaken_on_a_small_disk(api, tmp_path) as (member, client, connection):
        client.maintenance.Defragment(api.rpc.DefragmentRequest(), timeout=60)
        start = read_bytes(connection, 15_000_000 if rest_fits_memory else 1)
        assert held_value_files(member)
        make_disk_tight(member)
        until(lambda: not held_value_files(member))
        events = read_responses(api, connection, 2, start)[1].events
        assert [event.kv.key for event in events] == list(map(key, range(200)))
        assert (previous(events) == {key(number): bytes(100_000) for number in range(200)}) == rest_fits_memory
        until(lambda: ("its events can lack prev_kv" in member.log_text()) != rest_fits_memory)


def test_a_segment_that_is_pinned_under_two_names_is_freed_after_the_wal_has_dropped_it(api, tmp_path):
    with (overtaken_on_a_small_disk(api, tmp_path, is_in_wal=True) as (member, client, _),
          contextlib.closing(http2.Connection(member.endpoint)) as second):
        # Once the store has collected the first name, the next values get another.
        until(lambda: member.metric("etcd_mvcc_db_total_size_in_bytes") < 10 << 20)
        for number in range(200):
            client.put(key(number), bytes(100_000), timeout=30)
        revision = delete_with_stalled_watch(api, member, second)
        client.kv.Compact(api.rpc.CompactionRequest(revision=revision, physical=True), timeout=30)
        pinned = held_value_files(member)
        assert len(pinned) > 1
        for _ in range(100):
            client.put(b"other", bytes(400_000), timeout=30)
        revision = client.put(b"other", b"", timeout=30).header.revision
        client.kv.Compact(api.rpc.CompactionRequest(revision=revision, physical=True), timeout=30)
        make_disk_tight(member)
        until(lambda: client.put(b"other", b"", timeout=30) and not pinned & held_value_files(member), 60)


def test_unsent_values_outlive_a_compacted_snapshot(api):
    with Cluster(flags=["--snapshot-count=10", "--snapshot-catchup-entries=1"]) as cluster:
        follower, client = cluster.followers()[0], Client(api, cluster.leader().endpoint)
        pairs = {key(number): key(number) * 2000 for number in range(200)}
        for name, value in pairs.items():
            client.put(name, value, timeout=30)
        cluster.wait_applied()
        with contextlib.closing(http2.Connection(follower.endpoint)) as connection:
            revision = delete_with_stalled_watch(api, follower, connection)
            cluster.wait_applied()
            former_files = held_value_files(follower)
            follower.signal(signal.SIGSTOP)
            # The sockets must not hold the compaction, so that it arrives only with the snapshot.
            for _ in range(100):
                client.put(b"filler", bytes(1 << 20), timeout=30)
            cluster.leader().wait_log("lost TCP streaming connection", timeout=60)
            client.kv.Compact(api.rpc.CompactionRequest(revision=revision + 100, physical=True), timeout=30)
            for _ in range(50):
                client.put(b"filler", b"", timeout=30)
                time.sleep(0.05)
            follower.signal(signal.SIGCONT)
            follower.wait_log("applied snapshot", timeout=60)
            # The values fit into the memory, so the files of the former store are freed.
            until(lambda: former_files and not former_files & held_value_files(follower))
            assert previous(read_responses(api, connection, 2)[1].events) == pairs


def test_a_damaged_value_fails_the_stream_once_and_then_only_its_watcher(api):
    with filled(api, 1500) as (member, client, _):
        client.put(key(7), b"damaged-value" + bytes(2000), timeout=30)
        client.put(key(8), bytes(2000), timeout=30)
        member.cluster.ctl("--command-timeout=60s", "defrag", check=True, timeout=70)
        member.stop()
        flip(member, "damaged-value")
        member.flags.append("--scrub-interval=0")
        member.start().wait_ready()
        client = Client(api, member.endpoint)
        revision = client.kv.DeleteRange(api.rpc.DeleteRangeRequest(**DELETED), timeout=30).header.revision
        with pytest.raises(grpc.RpcError, match="UNAVAILABLE"):
            next(watch(api, client.channel, start_revision=revision))
        response = next(watch(api, client.channel, start_revision=revision))
        assert response.canceled and "damaged" in response.cancel_reason and not response.events
