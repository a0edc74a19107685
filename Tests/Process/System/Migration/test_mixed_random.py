"""Random requests of all kinds through every member of a mixed cluster: afterwards all members are in the same state.

A failure names its seed: APUS_SEEDS=7,8 APUS_STEPS=5000 runs others, and longer."""

import os
import random

import grpc
import pytest
from kit import RELEASES, Cluster, open_channel, protos
from kit.swaps import checks_during_alarms

from .mixed_clusters import until

SEEDS = [int(seed) for seed in os.environ.get("APUS_SEEDS", "1").split(",")]
STEPS = int(os.environ.get("APUS_STEPS", "250"))
KEYS = [b"a", b"b", b"c", b"d", b"e", b"f"]
NAMES = ["u", "v", "w"]


def texts(message, number=2):
    """The texts of one repeated field, which need not be UTF-8."""
    found, at = [], 0

    def varint():
        nonlocal at
        value = shift = 0
        while True:
            byte, at = message[at], at + 1
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    while at < len(message):
        tag = varint()
        size = varint()
        if tag & 7 == 2:
            if tag >> 3 == number:
                found.append(message[at:at + size].decode(errors="replace"))
            at += size
    return sorted(found)


class Client:
    """Calls of one member, on behalf of whom it is told."""

    def __init__(self, api, member):
        self.api, self.kind = api, member.kind
        self.checks_during_alarms = self.kind == "apus" or checks_during_alarms(self.kind)
        self.channel = open_channel(member.endpoint)
        self.kv, self.lease, self.auth, self.maintenance = (
            getattr(api.grpc, name + "Stub")(self.channel) for name in ("KV", "Lease", "Auth", "Maintenance"))

    def raw(self, method, body=b"", token=None):
        """A call with bytes for messages."""
        return self.channel.unary_unary("/etcdserverpb." + method)(body, timeout=10, metadata=metadata(token))

    def state(self, token):
        """What has to be the same on all members."""
        rpc = self.api.rpc
        options = {"timeout": 10, "metadata": metadata(token)}
        rows = self.kv.Range(rpc.RangeRequest(key=b"\0", range_end=b"\0"), **options)
        revision = rows.header.revision
        found = {
            "revision": revision,
            "rows": [row.SerializeToString(deterministic=True) for row in rows.kvs],
            "hash": self.maintenance.HashKV(rpc.HashKVRequest(revision=revision), **options).hash,
            "leases": sorted(lease.ID for lease in self.lease.LeaseLeases(rpc.LeaseLeasesRequest(), **options).leases),
            "alarms": sorted((alarm.memberID, alarm.alarm) for alarm in
                             self.maintenance.Alarm(rpc.AlarmRequest(), **options).alarms),
            "users": {}, "roles": {}}
        for user in texts(self.raw("Auth/UserList", token=token)):
            if "\ufffd" not in user:
                found["users"][user] = list(self.auth.UserGet(rpc.AuthUserGetRequest(name=user), **options).roles)
        found["names"] = texts(self.raw("Auth/RoleList", token=token))
        for role in found["names"]:
            # Releases differ in what they show of root's.
            if "\ufffd" not in role and role != "root":
                permissions = self.auth.RoleGet(rpc.AuthRoleGetRequest(role=role), **options).perm
                found["roles"][role] = [each.SerializeToString(deterministic=True) for each in permissions]
        return found


def metadata(token):
    return [("token", token)] if token else None


class Run:
    def __init__(self, cluster, seed):
        self.api = protos.load()
        self.random = random.Random(seed)
        self.clients = [Client(self.api, member) for member in cluster.members]
        self.tokens, self.history = {}, []
        self.has_users, self.alarms = False, set()

    def login(self, user):
        """A token, which is good at all members; none while users are switched off, or for nobody."""
        if not self.has_users or user is None:
            return None
        if user not in self.tokens:
            request = self.api.rpc.AuthenticateRequest(name=user, password="pw")
            try:
                self.tokens[user] = self.random.choice(self.clients).auth.Authenticate(request, timeout=10).token
            except grpc.RpcError:
                return None
        return self.tokens[user]

    def key_range(self):
        one, other = self.random.choice(KEYS), self.random.choice(KEYS)
        return {"key": one, "range_end": self.random.choice([b"", other, b"\0"])}

    def put(self, in_txn=False):
        put = self.api.rpc.PutRequest(
            key=self.random.choice(KEYS), value=b"%d" % self.random.randrange(99),
            lease=self.random.choice([0, 0, 1, 2, 3]), prev_kv=self.random.random() < .2)
        if not in_txn and self.random.random() < .1:
            put.value, put.ignore_value = b"", True
        return put

    def txn(self, depth=0):
        rpc, txn = self.api.rpc, self.api.rpc.TxnRequest()
        for _ in range(self.random.randrange(2)):
            txn.compare.append(rpc.Compare(
                target=rpc.Compare.VERSION, result=self.random.randrange(4), version=self.random.randrange(3),
                **self.key_range()))
        for branch in (txn.success, txn.failure):
            for _ in range(self.random.randrange(3)):
                kind = self.random.randrange(4 if depth < 3 else 3)
                operation = branch.add()
                if kind == 0:
                    operation.request_range.CopyFrom(rpc.RangeRequest(**self.key_range()))
                elif kind == 1:
                    operation.request_delete_range.CopyFrom(rpc.DeleteRangeRequest(**self.key_range()))
                elif kind == 2:
                    operation.request_put.CopyFrom(self.put(in_txn=True))
                else:
                    operation.request_txn.CopyFrom(self.txn(depth + 1))
        return txn

    def request(self, client):
        """One request: the call, and the message."""
        rpc, choice, name, role = self.api.rpc, self.random.random(), *self.random.choices(NAMES, k=2)
        if choice < .3:
            return client.kv.Put, self.put()
        if choice < .5:
            return client.kv.Txn, self.txn()
        if choice < .6:
            return client.kv.DeleteRange, rpc.DeleteRangeRequest(**self.key_range())
        lease = self.random.randrange(1, 4)
        kinds = [
            (client.lease.LeaseGrant, rpc.LeaseGrantRequest(ID=lease, TTL=600)),
            (client.lease.LeaseRevoke, rpc.LeaseRevokeRequest(ID=lease)),
            (client.kv.Compact, rpc.CompactionRequest(revision=self.random.randrange(-1, 60))),
            *[(client.maintenance.Alarm, rpc.AlarmRequest(action=action, memberID=member, alarm=alarm))
              for alarm in ("NOSPACE", "CORRUPT")
              for action, member in (("ACTIVATE", lease), *(("DEACTIVATE", each) for each in (1, 2, 3)))],
            # etcd 3.4 and 3.5 read options that are not there.
            (client.auth.UserAdd, rpc.AuthUserAddRequest(name=name, password="pw", options={})),
            (client.auth.UserDelete, rpc.AuthUserDeleteRequest(name=name)),
            (client.auth.UserChangePassword, rpc.AuthUserChangePasswordRequest(name=name, password="pw")),
            (client.auth.UserGrantRole, rpc.AuthUserGrantRoleRequest(user=name, role=role)),
            (client.auth.UserGrantRole, rpc.AuthUserGrantRoleRequest(user=name, role=role)),
            (client.auth.UserRevokeRole, rpc.AuthUserRevokeRoleRequest(name=name, role=role)),
            (client.auth.RoleAdd, rpc.AuthRoleAddRequest(name=role)),
            (client.auth.RoleDelete, rpc.AuthRoleDeleteRequest(role=role)),
            *[(client.auth.RoleGrantPermission, rpc.AuthRoleGrantPermissionRequest(
                name=role, perm={"permType": self.random.randrange(3), **self.key_range()})) for _ in range(3)],
            (client.auth.RoleRevokePermission, rpc.AuthRoleRevokePermissionRequest(role=role, **self.key_range())),
            (client.auth.AuthEnable, rpc.AuthEnableRequest()),
            (client.auth.AuthDisable, rpc.AuthDisableRequest()),
        ]
        return self.random.choice(kinds)

    def step(self):
        client = self.random.choice(self.clients)
        user = self.random.choice(["root", "root", *NAMES, None])
        if self.alarms and not client.checks_during_alarms:
            # That etcd would apply a forbidden request, which Apus refuses: see test_mixed_disputes.py.
            user = "root"
        token = self.login(user)
        if client.kind != "apus" and self.random.random() < .02:
            # A name that is no UTF-8, which members of etcd take.
            call, message = "role add of bytes", bytes([self.random.randrange(128, 255)])
            body = b"\n\x01" + message

            def send():
                client.raw("Auth/RoleAdd", body, token)
        else:
            call, message = self.request(client)

            def send():
                call(message, timeout=10, metadata=metadata(token))
        try:
            send()
            outcome = "OK"
        except grpc.RpcError as error:
            outcome = error.details()
            assert error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED), self.told()
            if "token" in outcome:
                self.tokens.pop(user, None)
        if outcome == "OK" and call in (client.auth.AuthEnable, client.auth.AuthDisable):
            self.has_users = call == client.auth.AuthEnable
            self.tokens = {}
        if outcome == "OK" and call == client.maintenance.Alarm:
            change = self.alarms.add if message.action == message.ACTIVATE else self.alarms.discard
            change((message.memberID, message.alarm))
        self.history.append(f"{client.kind} {user} {getattr(call, '_method', call)} {message!r}: {outcome}")

    def told(self):
        return "\n".join(self.history[-60:])

    def compare(self):
        """All members come to the same state once they have applied everything."""
        states = []

        def agree():
            states[:] = [client.state(self.login("root")) for client in self.clients]
            return all(state == states[0] for state in states)

        try:
            until(agree, 5)
        except AssertionError:
            apart = {part: [state[part] for state in states] for part in states[0]
                     if any(state[part] != states[0][part] for state in states)}
            raise AssertionError(f"{apart}\n{self.told()}") from None


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kinds", [("apus", "etcd34", "apus"), *(("apus", kind, kind) for kind in ["etcd35", *RELEASES])], ids="-".join)
def test_all_members_stay_equal(kinds, seed):
    with Cluster(kinds, flags=["--bcrypt-cost", "4"]) as cluster:
        run = Run(cluster, seed)
        for arguments in (("user", "add", "root:pw"), ("role", "add", "root"), ("user", "grant-role", "root", "root")):
            cluster.ctl(*arguments, version="3.4" if "etcd34" in kinds else "3.5", check=True)
        for number in range(STEPS):
            run.step()
            if number % 50 == 49:
                run.compare()
