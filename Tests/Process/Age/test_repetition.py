"""Nothing grows with repetition, and what a peak has needed is freed."""

import contextlib
import socket
import time

import pytest
from kit import Cluster, free_ports, until
from kit.client import Client, get
from kit.local_cluster import Local
from kit.tcp_gateway import Gateway

from . import routes
from .calls import API, METHODS, Calls
from .cluster import AgeingCluster
from .growth import expect_level
from .instruments import Instruments


@pytest.mark.long
def test_members():
    with AgeingCluster() as cluster:
        calls = Calls(cluster)

        def do_round():
            routes.everything(cluster, calls)
            cluster.pass_an_hour()

        expect_level(do_round, lambda: calls.settle() or cluster.measure(), 20)
        assert calls.used == METHODS.keys() and len(routes.RPCS) > len(METHODS) and "/readyz" in routes.PAGES
        assert all(count > 1 for count in cluster.jobs().values()), cluster.jobs()


def test_scrapes_on_a_fast_clock(tmp_path):
    """A stack grows by whole pages, and some jobs count ticks, so both need more repetitions than the rounds above have."""
    instruments, cluster = Instruments(tmp_path, speed=100), Cluster(["apus"], ["--heartbeat-interval=1000", "--election-timeout=50000"])
    member = cluster.members[0]
    member.environment |= instruments.environment
    with cluster:
        began = instruments.time()
        expect_level(member.metrics, lambda: instruments.measure({"m1": (member.process.pid, member.data)}), 200)
        # On a busy machine ticks are late, so the window is longer for a while.
        until(lambda: instruments.time() > began + 800 and 600 <= member.metric("apus_recent_window_seconds") < 800, 120, interval=0.5)


def test_the_launcher(tmp_path):
    instruments = Instruments(tmp_path, speed=20)
    with contextlib.closing(Local(1, "defaults:\n  unsafe-no-fsync: true")) as local:
        local.environment |= instruments.environment
        local.start("--timeout=1200")  # Its clock is 20 times as fast, and a late restart is a failure.

        def do_round():
            for words in ("status", "pause m1", "resume m1", "kill m1", "restart m1"):
                local.run(*words.split()).check_returncode()
            assert local.run("kill", "nobody").returncode != 0
            time.sleep(0.1)  # The launcher polls its members every 2 s.

        expect_level(do_round, lambda: instruments.measure({"launcher": (local.process.pid, None)}), 12)


def test_the_gateway(tmp_path):
    instruments = Instruments(tmp_path)
    prefix = ["env", *map("=".join, instruments.environment.items())]
    with Cluster(["apus"]) as cluster, Gateway(
            tmp_path, f"--endpoints={cluster.endpoints[0]},127.0.0.1:{free_ports(1)[0]}", prefix=prefix) as gateway:
        def do_round():
            instruments.leap(61)  # The gateway tries the endpoint that is down again.
            gateway.connect().close()
            with gateway.connect() as connection:
                connection.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
                connection.shutdown(socket.SHUT_WR)
            assert get(gateway.port, "/version")[0] == 200

        expect_level(do_round, lambda: instruments.measure({"gateway": (gateway.process.pid, None)}), 200)


def test_a_peak_of_watchers_leaves_nothing_behind(tmp_path):
    instruments, cluster, count = Instruments(tmp_path), Cluster(["apus"]), 20_000
    member = cluster.members[0]
    member.environment |= instruments.environment

    def used():
        return instruments.heap(member.process.pid)["heap bytes"]

    def watch(keys):
        stream = API.grpc.WatchStub(client.channel).Watch(
            (API.rpc.WatchRequest(create_request={"key": key}) for key in keys), timeout=300)
        assert all(next(stream).created for _ in keys)
        return stream

    with cluster:
        client, before = Client(API, member.endpoint), used()
        crowd, survivor = watch([b"%d" % number for number in range(count)]), watch([b"survivor"])
        peak = used() - before
        crowd.cancel()
        until(lambda: used() - before < peak / 5, what="release", details=lambda: (used() - before, peak))
        client.put(b"survivor", b"", timeout=60)
        assert next(survivor).events


def test_one_block_in_each_round_is_noticed():
    leaked = []
    with pytest.raises(AssertionError, match="'m1', 'blocks'"):
        expect_level(lambda: leaked.append(1), lambda: {("m1", "blocks"): 9000 + len(leaked), ("m1", "files"): 3}, 10)
