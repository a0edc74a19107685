"""One round of all RPCs, which leaves the store as large as it found it. Names and IDs are new in each round, so that a
table which never forgets has to grow."""

import contextlib
import queue
from pathlib import Path

import grpc
from google.protobuf import message_factory
from kit import free_ports, open_channel, protos, until

API = protos.load()
METHODS = {f"{service.name}.{method.name}": method for module in (API.rpc, API.health, API.lock, API.election)
           for service in module.DESCRIPTOR.services_by_name.values() for method in service.methods}
TIMEOUT = 60
NODES = {"key": b"/registry/", "range_end": b"/registry0"}


class Connection:
    """Calls one member by the names in METHODS, and adds those that it has used to `used`."""

    def __init__(self, cluster, member, used):
        certificate, key = (Path(each).read_bytes() for each in cluster.authority.pair("client"))
        credentials = grpc.ssl_channel_credentials(Path(cluster.authority.root).read_bytes(), key, certificate)
        self.channel = open_channel(member.endpoint, credentials=credentials)
        self.used, self.token = used, None

    def prepare(self, name, /, **fields):
        method = METHODS[name]
        request, response = map(message_factory.GetMessageClass, (method.input_type, method.output_type))
        shape = "_".join("stream" if each else "unary" for each in (method.client_streaming, method.server_streaming))
        self.used.add(name)
        return getattr(self.channel, shape)(f"/{method.containing_service.full_name}/{method.name}",
                                            request.SerializeToString, response.FromString), request(**fields)

    @property
    def metadata(self):
        return [("token", self.token)] if self.token else []

    def __call__(self, method, /, **fields):
        stub, request = self.prepare(method, **fields)
        return stub(request, metadata=self.metadata, timeout=TIMEOUT)

    def refused(self, text, method, /, **fields):
        try:
            response = self(method, **fields)
        except grpc.RpcError as error:
            response = error.details()
        assert text in str(response), response

    @contextlib.contextmanager
    def open(self, method, /, **fields):
        """Yields a call that is under way, and cancels it afterwards."""
        stub, request = self.prepare(method, **fields)
        requests = queue.SimpleQueue()
        requests.put(request)
        call = getattr(stub, "future", stub)(iter(requests.get, None) if METHODS[method].client_streaming else request,
                                             metadata=self.metadata, timeout=TIMEOUT)
        call.send = lambda **more: requests.put(type(request)(**more))
        try:
            yield call
        finally:
            call.cancel()
            requests.put(None)

    def log_in(self, name="root", password="pw"):
        self.token = None
        self.token = self("Auth.Authenticate", name=name, password=password).token


class Calls:
    def __init__(self, cluster):
        self.cluster, self.used, self.number = cluster, set(), 0
        self.connections = [Connection(cluster, member, self.used) for member in cluster.members]
        self.ids = [call("Maintenance.Status").header.member_id for call in self.connections]
        self.learner_ports, self.replaces_members = free_ports(8), True
        # The revision of each key's last acknowledged update.
        self.revisions = {}
        call = self.connections[0]
        call("Auth.UserAdd", name="root", password="pw")
        call("Auth.RoleAdd", name="root")
        call("Auth.UserGrantRole", user="root", role="root")
        call("Auth.AuthEnable")

    def round(self):
        """Calls the first member, which leads in every other round. Returns a token of root."""
        self.number += 1
        call, name = self.connections[0], f"a name that needs a block of the heap, {self.number}"
        call.log_in()
        for step in (self.users, self.kubernetes, self.leases, self.locks, self.members, self.maintenance):
            step(call, name)
        return call.token

    def settle(self):
        """Brings the Raft log in memory to the same length before each measurement."""
        call, member = self.connections[0], self.cluster.members[0]
        call.log_in()
        snapshots = member.log_text().count("saved snapshot")
        until(lambda: call("KV.DeleteRange", key=b"none") and member.log_text().count("saved snapshot") > snapshots + 1,
              TIMEOUT, interval=0.01)

    def users(self, call, name):
        call("Auth.UserAdd", name=name, password="old")
        call("Auth.UserChangePassword", name=name, password="new")
        call("Auth.RoleAdd", name=name)
        call("Auth.RoleGrantPermission", name=name, perm={"key": name.encode()})
        call("Auth.UserGrantRole", user=name, role=name)
        call.refused("authentication failed", "Auth.Authenticate", name=name, password="old")
        call.log_in(name, "new")
        call("KV.Range", key=name.encode())
        call.refused("permission denied", "KV.Put", key=name.encode())
        call.log_in()
        call("Auth.UserGet", name=name)
        call("Auth.RoleGet", role=name)
        call("Auth.RoleRevokePermission", role=name, key=name.encode())
        call("Auth.UserRevokeRole", name=name, role=name)
        call("Auth.RoleDelete", role=name)
        call("Auth.UserDelete", name=name)
        for method in ("UserList", "RoleList", "AuthStatus", "AuthDisable", "AuthEnable"):
            call(f"Auth.{method}")
        call.log_in()

    def kubernetes(self, call, _):
        """Updates as an API server does. A lost write fails the comparison."""
        with call.open("Watch.Watch", create_request=NODES | {"prev_kv": True, "progress_notify": True}) as watch:
            assert next(watch).created
            for node, size in enumerate((500, 500, 3000, 20_000)):
                key = b"/registry/%d" % node
                done = call("KV.Txn", compare=[{"key": key, "target": "MOD", "mod_revision": self.revisions.get(key, 0)}],
                            success=[{"request_put": {"key": key, "value": bytes(size)}}], failure=[{"request_range": {"key": key}}])
                assert done.succeeded, f"the update of {key} at revision {self.revisions[key]} is lost"
                self.revisions[key] = done.header.revision
                assert next(each for each in watch if each.events).events[0].kv.mod_revision == done.header.revision
            watch.send(progress_request={})
            watch.send(cancel_request={"watch_id": 0})
            watch.send(create_request=NODES | {"start_revision": done.header.revision})
            next(each for each in watch if each.events)
            call("KV.Compact", revision=done.header.revision, physical=True)
            watch.send(create_request=NODES | {"start_revision": 1})
            next(each for each in watch if each.compact_revision)
        assert list(call("KV.RangeStream", **NODES))
        call.refused("compacted", "KV.Range", revision=1, **NODES)

    def leases(self, call, name):
        # This one expires, with its key.
        call("KV.Put", key=name.encode() + b"!", lease=call("Lease.LeaseGrant", TTL=1).ID)
        lease = call("Lease.LeaseGrant", TTL=100_000).ID
        call("KV.Put", key=name.encode(), lease=lease)
        with call.open("Lease.LeaseKeepAlive", ID=lease) as renewals:
            assert next(renewals).TTL > 0
        call("Lease.LeaseTimeToLive", ID=lease, keys=True)
        call("Lease.LeaseLeases")
        assert call("KV.DeleteRange", key=name.encode(), prev_kv=True).deleted == 1
        call("Lease.LeaseRevoke", ID=lease)
        call.refused("lease not found", "Lease.LeaseRevoke", ID=lease)

    def locks(self, call, name):
        name = name.encode()
        holder, waiter = (call("Lease.LeaseGrant", TTL=100_000).ID for _ in range(2))
        held = call("Lock.Lock", name=name, lease=holder)
        with call.open("Lock.Lock", name=name, lease=waiter):
            until(lambda: call("KV.Range", key=name + b"/", range_end=name + b"0").count == 2, TIMEOUT, interval=0.002)
        call("Lock.Unlock", key=held.key)
        call("Lease.LeaseRevoke", ID=waiter)
        leader = call("Election.Campaign", name=name, lease=holder).leader
        with call.open("Election.Observe", name=name) as leaders:
            next(leaders)
            call("Election.Proclaim", leader=leader, value=b"new")
        call("Election.Leader", name=name)
        call("Election.Resign", leader=leader)
        call("Lease.LeaseRevoke", ID=holder)

    def leader(self, call):
        """The connection to the leader, with the token of `call`."""
        leader = self.connections[self.ids.index(call("Maintenance.Status").leader)]
        leader.token = call.token
        return leader

    def members(self, call, _):
        # Raft drops a membership change that reaches the leader before it has applied the last one, so all begin there.
        leader = self.leader(call)
        if self.replaces_members:
            self.add_and_remove_a_learner(call, leader)
        leader("Maintenance.MoveLeader", targetID=self.ids[self.number % 2])

    def add_and_remove_a_learner(self, call, leader):
        # Two members that are added in the same second with the same URL would get the same ID.
        urls = [f"{self.cluster.peer_scheme}://127.0.0.1:{self.learner_ports[self.number % 8]}"]
        learner = leader("Cluster.MemberAdd", peerURLs=urls, isLearner=True).member.ID
        leader("Cluster.MemberUpdate", ID=learner, peerURLs=urls)
        call("Cluster.MemberList", linearizable=True)
        call.refused("in sync with leader", "Cluster.MemberPromote", ID=learner)
        leader("Cluster.MemberRemove", ID=learner)

    def maintenance(self, call, _):
        for action in ("ACTIVATE", "DEACTIVATE"):
            call("Maintenance.Alarm", action=action, memberID=self.number, alarm="NOSPACE")
        for method in ("Maintenance.Hash", "Maintenance.HashKV", "Maintenance.Defragment", "Health.Check", "Health.List"):
            call(method)
        call("Maintenance.Downgrade", action="CANCEL")
        assert list(call("Maintenance.Snapshot"))
        for method in ("Maintenance.Snapshot", "Health.Watch"):
            with call.open(method) as stream:
                next(stream)
