"""Calls to one particular member, over gRPC and HTTP."""

import http.client
import itertools

from . import protos
from .channels import open_channel
from .waiting import until

OPTIONS = [("grpc.initial_reconnect_backoff_ms", 50), ("grpc.max_reconnect_backoff_ms", 200), ("grpc.max_receive_message_length", -1)]


class Client:
    """A gRPC client that follows no leader: it uses the member it is given."""

    def __init__(self, api, endpoint, credentials=None):
        self.api = api
        self.channel = open_channel(endpoint, OPTIONS, credentials)
        self.kv = api.grpc.KVStub(self.channel)
        self.maintenance = api.grpc.MaintenanceStub(self.channel)

    def put(self, key, value, timeout=3):
        return self.kv.Put(self.api.rpc.PutRequest(key=key, value=value), timeout=timeout)

    def get(self, key, serializable=False, timeout=3):
        return self.kv.Range(self.api.rpc.RangeRequest(key=key, serializable=serializable), timeout=timeout)

    def watch_with_leader(self, key, timeout):
        """The responses of a watch that exists, and that fails if its member has no leader."""
        responses = self.api.grpc.WatchStub(self.channel).Watch(
            iter([self.api.rpc.WatchRequest(create_request={"key": key})]), metadata=(("hasleader", "true"),), timeout=timeout)
        assert next(responses).created
        return responses

    def hash_kv(self, revision=0):
        return self.maintenance.HashKV(self.api.rpc.HashKVRequest(revision=revision), timeout=10)


def put_each(endpoints, pairs):
    """Puts one pair after another, at the endpoints in turn. Starting etcdctl would cost 35 ms of CPU time for each."""
    clients = [Client(protos.load(), endpoint) for endpoint in endpoints]
    for client, (key, value) in zip(itertools.cycle(clients), pairs):
        client.kv.Put(client.api.rpc.PutRequest(key=key.encode(), value=value.encode()), timeout=20, wait_for_ready=True)
    for client in clients:
        client.channel.close()


def expect_equal_hashes(api, cluster, timeout=20):
    def hashes():
        revision = max(Client(api, m.endpoint).get(b"x").header.revision for m in cluster.members)
        return {Client(api, m.endpoint).hash_kv(revision).hash for m in cluster.members}

    until(lambda: len(hashes()) == 1, timeout, "equal hashes", interval=0.2, details=hashes)


def get(port, path, method="GET", headers=None, body=None, timeout=12):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
    try:
        connection.request(method, path, body, headers or {})
        answer = connection.getresponse()
        return answer.status, answer.read().decode(), answer.headers
    finally:
        connection.close()
