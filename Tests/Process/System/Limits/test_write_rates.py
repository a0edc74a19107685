"""Writes that wait for the write rate of their prefix."""

import pytest
from kit import Cluster, open_channel, until
from kit.client import Client

from .tenants import apusctl


class Throttled:
    """A member at which `/red/` has used its burst, so that a write of 100 kB waits for over a minute."""

    def __init__(self, api, cluster):
        self.api, self.cluster, self.member = api, cluster, cluster.members[0]
        self.client = Client(api, self.member.endpoint)
        apusctl(cluster, "quota", "set", "/red/", "--write-rate=1kB")
        self.client.put(b"/red/burst", bytes(32_000), timeout=20)

    def start(self, key, value=bytes(100_000)):
        return self.client.kv.Put.future(self.api.rpc.PutRequest(key=key, value=value, prev_kv=True))

    def wait_for_arrival(self, puts):
        series = 'grpc_server_msg_received_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}'
        until(lambda: self.member.metric(series) == puts + 1, 30)


@pytest.fixture
def red(api, request):
    with Cluster(("apus",), flags=getattr(request, "param", [])) as cluster:
        yield Throttled(api, cluster)


def test_waiting_writes_keep_their_order_and_a_cancelled_one_is_dropped(api, red):
    first, cancelled = red.start(b"/red/a/key"), red.start(b"/red/cancelled")
    red.wait_for_arrival(2)
    deletion = red.client.kv.DeleteRange.future(api.rpc.DeleteRangeRequest(key=b"/red/a/", range_end=b"/red/a0"))
    red.client.get(b"any", timeout=20)
    last = red.start(b"/red/a/key", b"last")
    red.wait_for_arrival(3)
    cancelled.cancel()
    red.client.kv.DeleteRange(api.rpc.DeleteRangeRequest(key=b"/blue/", range_end=b"/blue0"), timeout=20)
    red.client.put(b"/red/leader", b"renewed", timeout=20)
    assert not any(call.done() for call in (first, deletion, last))
    apusctl(red.cluster, "quota", "remove", "/red/")
    assert first.result(20).header.revision < deletion.result(20).header.revision < last.result(20).header.revision
    assert red.client.get(b"/red/cancelled").count == 0


@pytest.mark.parametrize("red", [["--memory-budget=32MiB", "--read-window=4"], ["--max-concurrent-streams=20"]], indirect=True, ids=["memory", "streams"])
@pytest.mark.parametrize("keys", [1, 100])
def test_a_flood_takes_only_its_share_of_a_connection(red, keys):
    flood = [red.start(b"/red/%d" % (number % keys)) for number in range(100)]
    red.wait_for_arrival(100)
    red.client.put(b"/blue/key", bytes(500_000), timeout=20)
    assert red.client.get(b"/blue/key", timeout=20).count == 1
    red.client.put(b"/red/leader", bytes(500), timeout=20)
    apusctl(red.cluster, "quota", "remove", "/red/")
    errors = [call.details() for call in flood if call.exception(30)]
    assert set(errors) == {"etcdserver: too many requests"} and 75 <= len(errors) <= 90


def test_keys_take_turns_below_a_deep_prefix(red):
    prefix = b"/org/team/prod/registry/"
    apusctl(red.cluster, "quota", "set", prefix.decode(), "--write-rate=2kB")
    red.client.put(prefix + b"burst", bytes(60_000), timeout=20)
    flood = [red.start(prefix + b"events/%d" % number, bytes(600)) for number in range(200)]
    red.wait_for_arrival(201)
    red.client.put(prefix + b"leases/scheduler", bytes(600), timeout=30)
    assert sum(call.done() for call in flood) < 100


@pytest.mark.parametrize("red", [["--io-threads=2"]], indirect=True)
def test_a_member_that_stops_completes_one_burst_of_the_waiting_writes(api, red):
    # Each thread gets one connection.
    stubs = [api.grpc.KVStub(open_channel(red.member.endpoint)) for _ in range(2)]
    calls = [stub.Put.future(api.rpc.PutRequest(key=b"/red/key", value=bytes(25_000))) for stub in 2 * stubs]
    red.wait_for_arrival(4)
    red.member.stop()
    assert sorted(call.code().name for call in calls) == ["OK"] + 3 * ["UNAVAILABLE"]
