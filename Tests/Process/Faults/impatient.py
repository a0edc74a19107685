"""Clients that pipeline, time out, cancel, close, and repeat their calls at another member.

The checker of histories lets a call without a response take effect at any time. These clients count what
applications do not expect all the same: reordered writes, late writes, second holders and orphaned locks.
"""

import collections
import contextlib
import http.client
import itertools
import time

import grpc
from google.protobuf import json_format
from kit import http2, open_channel, poll, protos, until

API = protos.load()
DEADLINE = 20
PATHS = {"put": (b"/etcdserverpb.KV/Put", b"/v3/kv/put"), "lock": (b"/v3lockpb.Lock/Lock", b"/v3/lock/lock"),
         "unlock": (b"/v3lockpb.Lock/Unlock", b"/v3/lock/unlock"),
         "campaign": (b"/v3electionpb.Election/Campaign", b"/v3/election/campaign")}
LEASES = itertools.count(1)


class Grpc:
    """Sends calls on one connection without waiting for responses, and gives up by resetting their streams."""

    def __init__(self, member):
        self.connection = http2.Connection(member.endpoint)
        self.connection.call_all(b"/etcdserverpb.Maintenance/Status", [b""])

    def send(self, method, request):
        self.connection.send_all(PATHS[method][0], [request.SerializeToString()])

    def give_up(self):
        cancel = (8).to_bytes(4, "big")
        streams = range(3, self.connection.stream + 1, 2)
        self.connection.socket.sendall(b"".join(http2.frame(http2.RESET, 0, stream, cancel) for stream in streams))

    def close(self):
        self.connection.close()


class Json:
    """Sends each call on an HTTP/1.1 connection of its own, and gives up by closing them."""

    def __init__(self, member):
        self.endpoint, self.connections = member.endpoint, []

    def send(self, method, request):
        self.connections.append(http.client.HTTPConnection(self.endpoint, timeout=DEADLINE))
        self.connections[-1].request("POST", PATHS[method][1].decode(), json_format.MessageToJson(request))

    def close(self):
        for connection in self.connections:
            connection.close()

    give_up = close


class Patient:
    """Calls that wait for their responses."""

    def __init__(self, member):
        self.channel = open_channel(member.endpoint)
        self.kv, self.locks = API.grpc.KVStub(self.channel), API.lock_grpc.LockStub(self.channel)

    def close(self):
        self.channel.close()

    def await_leader(self):
        until(lambda: self.kv.Put(API.rpc.PutRequest(key=b"alive"), timeout=1), 60, despite=grpc.RpcError)

    def get(self, key, revision=0):
        return next(iter(self.kv.Range(API.rpc.RangeRequest(key=key, revision=revision), timeout=DEADLINE).kvs), None)

    def grant(self):
        request = API.rpc.LeaseGrantRequest(ID=next(LEASES), TTL=600)
        return API.grpc.LeaseStub(self.channel).LeaseGrant(request, timeout=DEADLINE).ID

    def lock(self, name, lease):
        return self.locks.Lock(API.lock.LockRequest(name=name, lease=lease), timeout=DEADLINE).key

    def unlock(self, key):
        self.locks.Unlock(API.lock.UnlockRequest(key=key), timeout=DEADLINE)


class Impatient:
    """Leaves calls behind at a member that is about to fail, and carries on `elsewhere`."""

    def __init__(self, calls, elsewhere):
        self.calls, self.elsewhere = calls, elsewhere
        self.lease, rival = elsewhere.grant(), elsewhere.grant()
        self.repeated, self.forsaken = self.names(b"repeated", 2), self.names(b"forsaken", 2)
        self.keys, [self.relocked] = self.names(b"key", 20), self.names(b"relocked", 1)
        self.rivals = [elsewhere.lock(name, rival) for name in self.repeated + self.forsaken]
        elsewhere.lock(self.relocked, self.lease)
        for lock, election in (self.repeated, self.forsaken):
            calls.send("lock", API.lock.LockRequest(name=lock, lease=self.lease))
            calls.send("campaign", API.election.CampaignRequest(name=election, lease=self.lease))
        until(lambda: self.count_keys(self.repeated + self.forsaken) == 4)

    def names(self, kind, count):
        return [b"%d-%s-%d" % (self.lease, kind, number) for number in range(count)]

    def key(self, name):
        return b"%s/%x" % (name, self.lease)

    def count_keys(self, names):
        return sum(self.elsewhere.get(self.key(name)) is not None for name in names)

    def write(self):
        self.calls.send("unlock", API.lock.UnlockRequest(key=self.key(self.relocked)))
        # These are more than a member reads at once, so it meets the cancellations only later.
        for key in self.keys:
            self.calls.send("put", API.rpc.PutRequest(key=key, value=b"old" * 700))

    def carry_on(self):
        for key in self.keys:
            self.elsewhere.kv.Put(API.rpc.PutRequest(key=key, value=b"new"), timeout=DEADLINE)
        for key in [*self.rivals, self.key(self.relocked)]:
            self.elsewhere.unlock(key)
        for name in [*self.repeated, self.relocked]:
            self.elsewhere.lock(name, self.lease)

    def count_faults(self):
        poll(lambda: not self.count_keys(self.forsaken), 10)
        held = [*self.repeated, self.relocked]
        return collections.Counter({
            "orphaned locks": self.count_keys(self.forsaken),
            "locks taken from their holder": len(held) - self.count_keys(held),
            "late writes": sum(self.elsewhere.get(key).value != b"new" for key in self.keys)})


class Reporter:
    """Puts rising numbers into one key, without waiting for the responses."""

    def __init__(self, calls):
        self.calls, self.key, self.count = calls, b"progress-%d" % next(LEASES), 0

    def report(self, times, interval):
        for _ in range(times):
            self.calls.send("put", API.rpc.PutRequest(key=self.key, value=b"%d" % self.count))
            self.count += 1
            time.sleep(interval)

    def count_faults(self, reader):
        self.calls.connection.await_answers(self.count)
        values, revision = [], 0
        while found := reader.get(self.key, revision):
            values.append(int(found.value))
            revision = found.mod_revision - 1
        assert values, "no put was applied"
        return collections.Counter({"reordered writes": sum(newer <= older for newer, older in itertools.pairwise(values))})


def count_faults(victim, healthy, fault):
    """Runs the clients while the context manager `fault` keeps `victim` from serving. Omits counts of zero."""
    with contextlib.ExitStack() as stack:
        def connect(kind, member):
            return stack.enter_context(contextlib.closing(kind(member)))

        elsewhere, there = connect(Patient, healthy), connect(Patient, victim)
        elsewhere.await_leader()
        there.await_leader()
        clients = [Impatient(connect(kind, victim), elsewhere) for kind in (Grpc, Json)]
        reporter = Reporter(connect(Grpc, victim))
        there.await_leader()
        with fault:
            for client in clients:
                client.write()
            reporter.report(5, 0.1)
            for client in clients:
                client.calls.give_up()
            # Long enough for a leader that is cut off to step down.
            reporter.report(18, 0.1)
            elsewhere.await_leader()
            for client in clients:
                client.carry_on()
        reporter.report(20, 0.01)
        there.await_leader()
        return sum((client.count_faults() for client in clients), reporter.count_faults(elsewhere))
