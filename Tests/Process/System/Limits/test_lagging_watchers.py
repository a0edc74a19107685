"""Clients that read slowly get everything, and hold up nothing else."""

import contextlib
import socket
import struct
import subprocess
import time

import grpc
import pytest
from kit import ROOT, Cluster, open_channel, until
from kit.http2 import DATA, END_STREAM, HEADERS, SETTINGS, Connection, SlowCall, frame

VALUE_BYTES = 100_000
KEYS = 150


@pytest.fixture
def filled(api):
    with Cluster(("apus",), flags=[f"--memory-budget={32 << 20}"]) as cluster:
        # Without the option, gRPC would buffer many megabytes for a client that reads slowly.
        options = [("grpc.http2.bdp_probe", 0), ("grpc.max_receive_message_length", -1)]
        with open_channel(cluster.endpoints[0], options=options) as channel:
            kv = api.grpc.KVStub(channel)
            for number in range(KEYS):
                kv.Put(api.rpc.PutRequest(key=b"k%03d" % number, value=bytes(VALUE_BYTES)), timeout=30)
            yield cluster.members[0], channel, kv


def watch(api, **fields):
    return api.rpc.WatchRequest(create_request=api.rpc.WatchCreateRequest(key=b"k", range_end=b"l", **fields))


@pytest.mark.parametrize("compression", [None, grpc.Compression.Gzip])
def test_an_overtaken_watcher_gets_every_event_under_true_headers(api, filled, compression):
    _, channel, kv = filled
    stream = api.grpc.WatchStub(channel).Watch(iter([watch(api, start_revision=2)]), timeout=60, compression=compression)
    assert next(stream).created
    kv.Compact(api.rpc.CompactionRequest(revision=KEYS + 1), timeout=30)
    revisions = []
    while len(revisions) < KEYS:
        response = next(stream)
        revisions += [event.kv.mod_revision for event in response.events]
        assert not response.canceled and revisions == list(range(2, response.header.revision + 1))


def test_watchers_that_do_not_read_share_their_events(api, filled):
    member, _, kv = filled
    request, held = watch(api, prev_kv=True).SerializeToString(), 'apus_memory_budget_used_bytes{use="responses"}'
    with contextlib.ExitStack() as stack:
        calls = [stack.enter_context(contextlib.closing(SlowCall(member.endpoint, b"/etcdserverpb.Watch/Watch", request))) for _ in range(50)]
        kv.DeleteRange(api.rpc.DeleteRangeRequest(key=b"k", range_end=b"k030"), timeout=30)
        assert all(call.read_frame() for call in calls)
        assert kv.Range(api.rpc.RangeRequest(key=b"k100"), timeout=30).count == 1
        assert 30 * VALUE_BYTES < member.metric(held) < 8 << 20
    until(lambda: member.metric(held) == 0)


def test_a_small_response_passes_a_list_on_its_connection(api, filled):
    with contextlib.closing(Connection(filled[0].endpoint)) as connection:
        connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
        connection.socket.sendall(frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 1 << 30)))
        for request in api.rpc.RangeRequest(key=b"k", range_end=b"l"), api.rpc.RangeRequest(key=b"none"):
            connection.send_all(b"/etcdserverpb.KV/Range", [request.SerializeToString()])
            time.sleep(0.5)
        ahead = 0
        for kind, flags, _ in connection.frames():
            if kind == HEADERS and flags & END_STREAM:
                break
            ahead += kind == DATA
        assert ahead < 128, "frames of 16 KiB"


@pytest.mark.extended
def test_it_also_passes_with_an_nghttp2_that_has_no_priority_tree(api, filled):
    member = filled[0]
    programs = subprocess.check_output([ROOT / "scripts" / "support" / "install-programs", "libnghttp2"], text=True).strip()
    member.kill()
    member.environment["LD_PRELOAD"] = library = f"{programs.removesuffix('/bin')}/lib/libnghttp2.so.14"
    assert (ROOT / library).exists()
    member.start()
    until(lambda: filled[2].Range.future(api.rpc.RangeRequest(key=b"none"), timeout=5).exception() is None, 60)
    test_a_small_response_passes_a_list_on_its_connection(api, filled)


def test_only_the_watcher_that_uses_up_the_memory_is_disconnected(api, filled):
    member, _, kv = filled
    # The values of a large deletion stay in the store, but its keys do not.
    for number in range(18):
        kv.Put(api.rpc.PutRequest(key=b"kx%d" % number + bytes(1_000_000)), timeout=30)
    with (contextlib.closing(SlowCall(member.endpoint, b"/etcdserverpb.Watch/Watch", watch(api, prev_kv=True).SerializeToString())),
          contextlib.ExitStack() as stack):
        revision = kv.Put(api.rpc.PutRequest(key=b"k000", value=bytes(VALUE_BYTES)), timeout=30).header.revision
        request = api.rpc.RangeRequest(key=b"k000", revision=revision).SerializeToString()
        modest = stack.enter_context(contextlib.closing(SlowCall(member.endpoint, b"/etcdserverpb.KV/Range", request)))
        kv.DeleteRange(api.rpc.DeleteRangeRequest(key=b"k", range_end=b"l"), timeout=30)
        until(lambda: member.metric("apus_stalled_client_disconnects_total") > 0, 60)
        assert len(modest.answer()) > VALUE_BYTES


def test_a_put_behind_which_the_connection_has_ended_is_not_applied(api):
    with Cluster(("apus",)) as cluster, contextlib.closing(Connection(cluster.endpoints[0])) as connection:
        # The member first reads the preface alone. Otherwise the read that it begins for the preface could also bring the request.
        connection.socket.recv(1)
        # The cork makes the request and the end of the stream arrive in one segment.
        connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        connection.send_all(b"/etcdserverpb.KV/Put", [api.rpc.PutRequest(key=b"late").SerializeToString()])
        connection.socket.shutdown(socket.SHUT_WR)
        while connection.socket.recv(4096):
            pass
        cluster.ctl("put", "after", "v", check=True)
        assert cluster.ctl("get", "late", check=True).stdout == ""
