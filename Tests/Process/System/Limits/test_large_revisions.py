"""The deletion of a large prefix reaches watchers whole and with its previous values, within the memory budget."""

import base64
import contextlib
import http.client
import itertools
import json
import pathlib
import re
import signal
import time

import grpc
import pytest
from kit import Cluster, http2, until
from kit.client import Client
from kit.store_files import flip

KEYS = 3000
HELD = 'apus_memory_budget_used_bytes{use="responses"}'
WATCHERS = "etcd_debugging_mvcc_watcher_total"
WATCHED = {"key": b"k", "range_end": b"l", "prev_kv": True}
DELETED = {"key": b"k", "range_end": b"l"}
# More than a stream's window.
LARGE = {b"k%d" % number: bytes(1 << 20) for number in range(9)}


def key(number):
    return b"k%05d" % number


@contextlib.contextmanager
def filled(api, size, budget=32 << 20):
    """Yields a member, its client and its pairs, of which some have several versions and one is empty."""
    with Cluster(["apus"], flags=[f"--memory-budget={budget}"]) as cluster:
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


def read_responses(api, connection, count):
    connection.socket.sendall(http2.frame(http2.WINDOW, 0, connection.stream, (1 << 30).to_bytes(4)))
    received, responses = bytearray(), []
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


@pytest.mark.parametrize(("is_physical", "size"), [(False, 20_000), (True, 20_000), (True, 1000)])
def test_a_compaction_overtakes_a_client_that_reads_slowly(api, is_physical, size):
    with filled(api, size) as (member, client, pairs), contextlib.closing(http2.Connection(member.endpoint)) as connection:
        revision = delete_with_stalled_watch(api, member, connection)
        until(lambda: member.metric(HELD) > 0)
        client.kv.Compact(api.rpc.CompactionRequest(revision=revision, physical=is_physical), timeout=30)
        if is_physical:
            client.maintenance.Defragment(api.rpc.DefragmentRequest(), timeout=60)
            assert not list(member.store_tree.parent.glob("values-*"))
        client.put(key(0), b"next", timeout=30)
        assert member.metric(HELD) < 3 << 20

        _, deletion, following = read_responses(api, connection, 3)
        assert [event.kv.key for event in deletion.events] == sorted(pairs) and following.events[0].kv.value == b"next"
        assert previous(deletion.events) == pairs
        until(lambda: not held_value_files(member))
        until(lambda: member.metric(HELD) == 0)


def test_each_watcher_of_a_single_key_gets_its_value(api):
    with filled(api, 1500) as (_, client, pairs):
        client.maintenance.Hash(api.rpc.HashRequest(), timeout=60)
        for compression in None, grpc.Compression.Gzip:
            keys = sorted(pairs)[:1500] if compression else sorted(pairs)[1500:]
            requests = (api.rpc.WatchRequest(create_request={"key": each, "prev_kv": True}) for each in keys)
            stream = api.grpc.WatchStub(client.channel).Watch(requests, timeout=90, compression=compression)
            assert all(next(stream).created for _ in keys)
            client.kv.DeleteRange(api.rpc.DeleteRangeRequest(key=keys[0], range_end=keys[-1] + b"0"), timeout=30)
            received = {keys[each.watch_id]: previous(each.events) for each in itertools.islice(stream, len(keys))}
            assert received == {each: {each: pairs[each]} for each in keys}


@pytest.mark.parametrize(("count", "repeats"), [(200, 10_000), (100, 20_000)])
def test_all_watchers_of_single_keys_get_their_values_after_a_compaction(api, count, repeats):
    with Cluster(["apus"]) as cluster, contextlib.closing(http2.Connection(cluster.endpoints[0])) as connection:
        client, pairs = Client(api, cluster.endpoints[0]), {key(number): key(number) * repeats for number in range(count)}
        for name, value in pairs.items():
            client.put(name, value, timeout=30)
        requests = [api.rpc.WatchRequest(create_request={"key": name, "prev_kv": True}).SerializeToString() for name in pairs]
        connection.stream = 1
        connection.socket.sendall(http2.frame(http2.HEADERS, http2.END_HEADERS, 1, http2.head(b"/etcdserverpb.Watch/Watch"))
                                  + http2.frame(http2.DATA, 0, 1, b"".join(map(http2.prefixed, requests))))
        until(lambda: cluster.members[0].metric(WATCHERS) == len(pairs))
        client.kv.DeleteRange(api.rpc.DeleteRangeRequest(**DELETED), timeout=30)
        client.put(b"other", b"", timeout=30)
        client.kv.Compact(api.rpc.CompactionRequest(revision=len(pairs) + 3, physical=True), timeout=30)
        responses = read_responses(api, connection, 2 * len(pairs))
        assert not any(response.canceled for response in responses)
        assert previous(event for response in responses for event in response.events) == pairs


@contextlib.contextmanager
def watched_deletions(api):
    """Yields a member, a connection that has not read its watch, and a function that writes, deletes and optionally compacts `LARGE`."""
    with Cluster(["apus"]) as cluster, contextlib.closing(http2.Connection(cluster.endpoints[0])) as connection:
        client = Client(api, cluster.endpoints[0])
        connection.send_all(b"/etcdserverpb.Watch/Watch", [api.rpc.WatchRequest(create_request=WATCHED | {"filters": ["NOPUT"]}).SerializeToString()])
        until(lambda: cluster.members[0].metric(WATCHERS) == 1)

        def delete(compacts):
            for name, value in LARGE.items():
                client.put(name, value, timeout=30)
            client.maintenance.Hash(api.rpc.HashRequest(), timeout=60)
            revision = client.kv.DeleteRange(api.rpc.DeleteRangeRequest(**DELETED), timeout=30).header.revision
            if compacts:
                client.kv.Compact(api.rpc.CompactionRequest(revision=revision, physical=True), timeout=30)
            return revision

        yield cluster.members[0], connection, delete


def test_several_deletions_before_a_compaction_do_not_cancel_a_watcher(api):
    with watched_deletions(api) as (_, connection, delete):
        for number in range(4):
            delete(compacts=number == 3)
        assert [previous(response.events) == LARGE for response in read_responses(api, connection, 5)[1:]] == [True] * 4


def test_a_stalled_watcher_does_not_collect_compacted_values(api):
    with watched_deletions(api) as (member, connection, delete):
        delete(compacts=True)
        time.sleep(5)  # The member learns within a second that the client has stalled, and then allows it two more.
        for compacts in False, False, True:
            revision = delete(compacts)
        assert member.metric(WATCHERS) == 0
        _, first, second, end = read_responses(api, connection, 4)
        assert previous(first.events) == previous(second.events) == LARGE
        assert end.canceled and end.compact_revision == revision


def test_a_watcher_that_resumes_before_many_deletions_does_not_copy_their_values(api):
    with Cluster(["apus"], flags=[f"--memory-budget={32 << 20}"]) as cluster, contextlib.closing(http2.Connection(cluster.endpoints[0])) as connection:
        member, client = cluster.members[0], Client(api, cluster.endpoints[0])
        for _ in range(20):
            for first in range(0, 1000, 125):
                puts = [{"request_put": {"key": key(number), "value": bytes(450)}} for number in range(first, first + 125)]
                client.kv.Txn(api.rpc.TxnRequest(success=puts), timeout=30)
            client.kv.DeleteRange(api.rpc.DeleteRangeRequest(**DELETED), timeout=30)
        client.maintenance.Hash(api.rpc.HashRequest(), timeout=60)
        request = api.rpc.WatchRequest(create_request=WATCHED | {"filters": ["NOPUT"], "start_revision": 1})
        connection.send_all(b"/etcdserverpb.Watch/Watch", [request.SerializeToString()])
        until(lambda: member.metric("etcd_debugging_mvcc_events_total") == 20_000)
        assert member.metric(HELD) < 5 << 20


@pytest.mark.extended
def test_a_stalled_stream_gives_its_compacted_files_back_after_a_minute(api):
    with filled(api, 20_000) as (member, client, _), contextlib.closing(http2.Connection(member.endpoint)) as connection:
        revision = delete_with_stalled_watch(api, member, connection)
        client.kv.Compact(api.rpc.CompactionRequest(revision=revision, physical=True), timeout=30)
        client.maintenance.Defragment(api.rpc.DefragmentRequest(), timeout=60)
        assert held_value_files(member)
        member.wait_log("does not read its events in time", timeout=90)
        until(lambda: not held_value_files(member) and member.metric(WATCHERS) == 0)


@pytest.mark.extended
def test_a_client_that_reads_one_json_message_for_over_a_minute_gets_the_next(api):
    with filled(api, 3000, budget=256 << 20) as (member, client, _), contextlib.closing(http.client.HTTPConnection(member.endpoint, timeout=60)) as gateway:
        client.maintenance.Hash(api.rpc.HashRequest(), timeout=60)
        gateway.request("POST", "/v3/watch", json.dumps({"create_request": {"key": "aw==", "range_end": "bA==", "prev_kv": True}}))
        lines = gateway.getresponse()
        lines.readline()
        for end in key(KEYS - 200), b"l":
            revision = client.kv.DeleteRange(api.rpc.DeleteRangeRequest(key=b"k", range_end=end), timeout=30).header.revision
        client.kv.Compact(api.rpc.CompactionRequest(revision=revision), timeout=30)
        for _ in range(65):
            lines.read(100_000)
            time.sleep(1)
        lines.readline()
        assert sum("prev_kv" in event for event in json.loads(lines.readline())["result"]["events"]) == 200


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
            assert previous(read_responses(api, connection, 2)[1].events) == pairs
            until(lambda: former_files and not former_files & held_value_files(follower))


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
