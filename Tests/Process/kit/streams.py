"""Clients and their open streams, at a member or behind the gRPC proxy."""

import contextlib
import queue
import time

import grpc
import pytest

from .client import Client
from .waiting import until


@contextlib.contextmanager
def connected(api, server):
    client = Client(api, server.endpoint)
    with client.channel:
        yield client


def open_stream(method, first, **options):
    """A bidirectional call that stays open, and the queue for its further requests."""
    requests: queue.Queue = queue.Queue()
    requests.put(first)
    return method(iter(requests.get, None), **{"timeout": 30, **options}), requests


def watch(api, client, key, range_end=b"", **options):
    request = api.rpc.WatchRequest(create_request=api.rpc.WatchCreateRequest(key=key, range_end=range_end))
    call, requests = open_stream(api.grpc.WatchStub(client.channel).Watch, request, **options)
    assert next(call).created
    return call, requests


def watchers(member):
    return member.metric("etcd_debugging_mvcc_watcher_total")


def code_of(call, *arguments, **options):
    with pytest.raises(grpc.RpcError) as caught:
        call(*arguments, **options)
    return caught.value.code()


def settled(measure):
    """The first value that has not changed for half a second."""
    def is_steady():
        before = measure()
        time.sleep(0.5)
        return measure() == before and [before]
    return until(is_steady, 60, "steady value")[0]


def client_at(api, stack, proxy, member_id, **options):
    """A new client whose calls the proxy sends to this member."""
    def attempt():
        client = stack.enter_context(connected(api, proxy))
        return client.maintenance.Status(api.rpc.StatusRequest(), timeout=10, **options).header.member_id == member_id and client
    return until(attempt, what="client at the member")


def id_of(member):
    return member.status()["header"]["member_id"]


def renewer(api, client, lease, **options):
    """Opens a stream, and returns a function that renews the lease on it and returns the TTL."""
    request = api.rpc.LeaseKeepAliveRequest(ID=lease)
    responses, requests = open_stream(api.grpc.LeaseStub(client.channel).LeaseKeepAlive, request, timeout=120, **options)
    assert next(responses).TTL

    def renew():
        requests.put(request)
        return next(responses).TTL
    return renew
