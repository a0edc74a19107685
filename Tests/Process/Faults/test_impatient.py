"""No write arrives late or out of order, and no lock has two holders or none."""

import base64
import collections
import contextlib
import json
import signal
import socket
import time

import pytest
from kit import until

from .impatient import count_faults
from .injectors import FaultCluster
from .topology import API, channel, links, roles


@contextlib.contextmanager
def paused(member):
    member.signal(signal.SIGSTOP)
    yield
    member.signal(signal.SIGCONT)


@contextlib.contextmanager
def prolonged(fault, seconds):
    with fault:
        yield
        time.sleep(seconds)


def faults_of(kind, extra_seconds=0):
    """Cuts off the leader, cuts off a follower, and pauses a follower."""
    counts = collections.Counter()
    with FaultCluster(3, proxied=True, kinds=[kind] * 3) as cluster:
        for is_leader, rule in ((True, "hold"), (False, "refuse"), (False, None)):
            leader, followers = roles(cluster.members)
            victim, *others = [leader, *followers] if is_leader else [*followers, leader]
            fault = links(cluster, victim, others, rule) if rule else paused(victim)
            counts += count_faults(victim, others[0], prolonged(fault, extra_seconds))
    print(kind, dict(counts))
    return counts


def test_impatient_clients_come_to_no_harm():
    assert not faults_of("apus")


def test_a_put_that_is_pipelined_behind_a_read_is_dropped_with_its_connection():
    def request(method):
        body = json.dumps({"key": base64.b64encode(b"late").decode()})
        return f"POST /v3/kv/{method} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()

    with FaultCluster(3, proxied=True) as cluster:
        leader, (victim, other) = roles(cluster.members)
        with socket.create_connection(("127.0.0.1", victim.client_port), timeout=30) as connection:
            with links(cluster, victim, [leader, other], "hold"):
                connection.sendall(request("range") + request("put"))
                connection.shutdown(socket.SHUT_WR)
                until(lambda: victim.metric("etcd_server_has_leader") == 0)
            while connection.recv(4096):
                pass
        with channel([leader]) as connection:
            assert API.grpc.KVStub(connection).Range(API.rpc.RangeRequest(key=b"late"), timeout=30).count == 0


@pytest.mark.extended
def test_faults_that_outlast_the_request_timeout_do_no_harm_either():
    assert not faults_of("apus", extra_seconds=8)


@pytest.mark.extended
def test_no_count_is_worse_than_on_etcd():
    on_etcd = faults_of("etcd35")
    assert on_etcd, "the clients no longer find the faults that etcd is known to have"
    assert faults_of("apus") <= on_etcd
