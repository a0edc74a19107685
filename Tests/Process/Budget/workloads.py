"""The requests that the budget counts. Each workload connects, and then yields the number of operations of each round."""

import random

from kit import protos
from lockstep import Client

rpc = protos.load().rpc
KEYS = 1024


def key(number):
    return b"bench/%026d" % number


def put(number):
    return rpc.PutRequest(key=key(number), value=b"v" * 256).SerializeToString()


def compare_and_put(number):
    """Has the form of Kubernetes' update, with a comparison that always succeeds."""
    return rpc.TxnRequest(compare=[{"key": key(number), "target": "MOD", "result": "LESS", "mod_revision": 1 << 30}],
                          success=[{"request_put": {"key": key(number), "value": b"v" * 256}}],
                          failure=[{"request_range": {"key": key(number)}}]).SerializeToString()


def watch(cluster, member, watchers, **options):
    client = Client(cluster, member)
    request = rpc.WatchRequest(create_request={"key": b"bench/", "range_end": b"bench0", **options})
    client.send_on_stream("Watch/Watch", [request.SerializeToString()] * watchers)
    client.take(watchers)
    return client


def rounds(cluster, connections, in_flight, method, request, send=Client.send_calls):
    clients = [Client(cluster, cluster.members[0]) for _ in range(connections)]
    numbers = random.Random(1)
    while True:
        drawn = numbers.sample(range(KEYS), connections * in_flight)
        for client in clients:
            send(client, method, [request(drawn.pop()) for _ in range(in_flight)])
        for client in clients:
            client.take(in_flight)
        yield connections * in_flight


def updates(cluster):
    """Kubernetes' update of an object of 2 KB, which is watched on every member."""
    watchers = [watch(cluster, member, 1, prev_kv=True) for member in cluster.members]
    client, revision = Client(cluster, cluster.members[0]), 0
    while True:
        request = rpc.TxnRequest(compare=[{"key": key(0), "target": "MOD", "mod_revision": revision}],
                                 success=[{"request_put": {"key": key(0), "value": b"v" * 2048}}],
                                 failure=[{"request_range": {"key": key(0)}}])
        response = rpc.TxnResponse.FromString(client.call("KV/Txn", request.SerializeToString()))
        assert response.succeeded
        revision = response.header.revision
        yield 1
        for watcher in watchers:
            watcher.take(1)


def batched_puts(cluster):
    return rounds(cluster, 16, 64, "KV/Put", put)


def batched_txns(cluster):
    return rounds(cluster, 16, 64, "KV/Txn", compare_and_put)


def single_puts(cluster):
    return rounds(cluster, 128, 1, "KV/Put", put)


def gets(cluster):
    return rounds(cluster, 16, 64, "KV/Range", lambda number: rpc.RangeRequest(key=key(number)).SerializeToString())


def ranges(cluster):
    return rounds(cluster, 16, 1, "KV/Range", lambda number: rpc.RangeRequest(
        key=key(number // 2), range_end=key(number // 2 + 100)).SerializeToString())


def keepalives(cluster):
    next(rounds(cluster, 16, 64, "Lease/LeaseGrant", lambda number: rpc.LeaseGrantRequest(ID=number + 1, TTL=3600).SerializeToString()))
    return rounds(cluster, 16, 16, "Lease/LeaseKeepAlive",
                  lambda number: rpc.LeaseKeepAliveRequest(ID=number + 1).SerializeToString(), Client.send_on_stream)


def events(cluster):
    watcher = watch(cluster, cluster.members[0], 200)
    for _ in rounds(cluster, 1, 16, "KV/Put", put):
        yield sum(len(rpc.WatchResponse.FromString(response).events) for response in watcher.take(200))
