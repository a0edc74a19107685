"""However a client encodes a write, the etcd members of a mixed cluster apply it as Apus does."""

import os
import random

import grpc
import pytest
from kit import RELEASES, Cluster, open_channel
from kit.swaps import minor_version, swap

from .mixed_clusters import expect_agreement

SEED = int(os.environ.get("APUS_SEED", "1"))


class Encoder:
    """Writes a message in one of the many ways that protobuf allows."""

    splits_messages = True

    def __init__(self, chance):
        self.chance = chance

    def unknown(self, message):
        group = self.varint(99 << 3 | 3) + self.field(1, b"inside") + self.varint(99 << 3 | 4)
        return [self.field(99, 7), self.field(99, b"unknown"), self.varint(99 << 3 | 5) + bytes(4), group]

    def varint(self, number):
        number %= 1 << 64
        groups = [number >> shift & 127 for shift in range(0, number.bit_length() or 1, 7)]
        groups += [0] * (len(groups) < 4 and self.chance.random() < 0.1)
        return bytes(group | 128 for group in groups[:-1]) + bytes(groups[-1:])

    def field(self, number, value):
        if isinstance(value, int):
            return self.varint(number << 3) + self.varint(value)
        value = value.encode() if isinstance(value, str) else value
        return self.varint(number << 3 | 2) + self.varint(len(value)) + value

    def pieces(self, message):
        """The fields in a random order, each with all its occurrences."""
        pieces = [self.chance.choice(self.unknown(message))] * self.chance.randrange(2)
        for field in message.DESCRIPTOR.fields:
            value = getattr(message, field.name)
            if hasattr(value, "add"):
                values = [self.encode(each) for each in value]
            elif (field.message_type or field.containing_oneof) and not message.HasField(field.name):
                continue
            elif field.message_type and not self.splits_messages:
                values = [self.encode(value)]
            elif field.message_type:
                parts = self.pieces(value)
                cut = self.chance.randint(0, len(parts))
                values = [b"".join(parts[:cut]), b"".join(parts[cut:])]
            else:
                overwritten = [1 if isinstance(value, int) else b"x"] * self.chance.randrange(2)
                values = [*overwritten, 1 << 40 if value is True else value]
            pieces.append(b"".join(self.field(field.number, each) for each in values))
        return self.chance.sample(pieces, len(pieces))

    def encode(self, message):
        return b"".join(self.pieces(message))

    def wrong_type(self, message):
        field = self.chance.choice(list(message.DESCRIPTOR.fields))
        return self.field(field.number, b"" if isinstance(getattr(message, field.name), int) else 1)


class EncoderForEtcd(Encoder):
    """Adds the unknown fields that only etcd accepts, and which it then logs."""

    # Up to 3.6, etcd does not merge the parts of a message in a oneof.
    splits_messages = False

    def __init__(self, chance, release):
        super().__init__(chance)
        self.release = release

    def unknown(self, message):
        if self.release >= "3.7":
            return super().unknown(message) + [self.wrong_type(message) for _ in message.DESCRIPTOR.fields]
        return [*super().unknown(message), self.varint(1 << 35 | 99 << 3) + b"\1", self.varint(99 << 3 | 3) + self.varint(98 << 3 | 4)]


def requests(rpc, chance, number):
    """One request of every kind that is logged, by its method. Each succeeds if it is read as it is meant."""
    def key():
        return b"key/%d" % chance.randrange(20)

    name, gone = f"kept-{number}", f"gone-{number}"
    for lease in (2 * number + 1, 2 * number + 2):
        yield "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=1000)
    for _ in range(10):
        yield "KV/Put", rpc.PutRequest(key=key(), value=chance.choice([b"", b"v"]), lease=chance.choice([0, 0, lease]))
    yield "KV/DeleteRange", rpc.DeleteRangeRequest(key=key(), prev_kv=True)
    for target, operand in (("VERSION", {"version": 0}), ("VALUE", {"value": b""}), ("LEASE", {"lease": 0})):
        inner = {"compare": [{"key": key(), "target": target, **operand}],
                 "success": [{"request_delete_range": {"key": key()}}, {"request_range": {"key": key()}}],
                 "failure": [{"request_put": {"key": b"failed", "value": key()}}]}
        yield "KV/Txn", rpc.TxnRequest(**inner)
        yield "KV/Txn", rpc.TxnRequest(success=[{"request_txn": inner}])
    yield "Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease)
    # The first revisions have no tombstones, which releases compact differently.
    yield "KV/Compact", rpc.CompactionRequest(revision=number + 2, physical=True)
    for action in ("ACTIVATE", "GET", "DEACTIVATE"):
        yield "Maintenance/Alarm", rpc.AlarmRequest(action=action, memberID=5, alarm="NOSPACE")
    for each in (name, gone):
        yield "Auth/UserAdd", rpc.AuthUserAddRequest(name=each, password="pw", options={})
        yield "Auth/RoleAdd", rpc.AuthRoleAddRequest(name=each)
        yield "Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user=name, role=each)
        yield "Auth/RoleGrantPermission", rpc.AuthRoleGrantPermissionRequest(name=name, perm={"key": each.encode()})
    yield "Auth/UserChangePassword", rpc.AuthUserChangePasswordRequest(name=name, password="new")
    yield "Auth/RoleRevokePermission", rpc.AuthRoleRevokePermissionRequest(role=name, key=gone.encode())
    yield "Auth/UserRevokeRole", rpc.AuthUserRevokeRoleRequest(name=name, role=gone)
    yield "Auth/UserGet", rpc.AuthUserGetRequest(name=name)
    yield "Auth/RoleGet", rpc.AuthRoleGetRequest(role=name)
    yield "Auth/UserDelete", rpc.AuthUserDeleteRequest(name=gone)
    yield "Auth/RoleDelete", rpc.AuthRoleDeleteRequest(role=gone)
    for method in ("UserList", "RoleList", "AuthStatus", "AuthDisable"):
        yield f"Auth/{method}", rpc.AuthUserListRequest()


def state(api, member):
    with open_channel(member.endpoint) as channel:
        auth, rpc = api.grpc.AuthStub(channel), api.rpc
        return {
            "keys": list(api.grpc.KVStub(channel).Range(rpc.RangeRequest(key=b"\0", range_end=b"\0"), timeout=30).kvs),
            "leases": sorted(each.ID for each in api.grpc.LeaseStub(channel).LeaseLeases(rpc.LeaseLeasesRequest(), timeout=30).leases),
            "alarms": list(api.grpc.MaintenanceStub(channel).Alarm(rpc.AlarmRequest(), timeout=30).alarms),
            "users": {name: list(auth.UserGet(rpc.AuthUserGetRequest(name=name), timeout=30).roles)
                      for name in auth.UserList(rpc.AuthUserListRequest(), timeout=30).users},
            "roles": {name: list(auth.RoleGet(rpc.AuthRoleGetRequest(role=name), timeout=30).perm)
                      for name in auth.RoleList(rpc.AuthRoleListRequest(), timeout=30).roles},
        }


@pytest.mark.parametrize("etcd", ["etcd34", "etcd35", *RELEASES])
def test_members_agree_whatever_the_encoding(api, etcd):
    """A second cluster gets the same requests from the stock encoder, and shows what they mean."""
    chance = random.Random(SEED)
    encoder, flags = Encoder(chance), ["--bcrypt-cost=4"]
    with (Cluster(("apus", etcd, etcd), flags) as mixed, Cluster(("apus",), flags) as plain,
          open_channel(mixed.endpoints[0]) as to_mixed, open_channel(plain.endpoints[0]) as to_plain):
        for number in range(5):
            for method, request in requests(api.rpc, chance, number):
                call = to_mixed.unary_unary(f"/etcdserverpb.{method}")
                if request.DESCRIPTOR.fields:
                    with pytest.raises(grpc.RpcError, match="error unmarshalling request"):
                        call(encoder.encode(request) + encoder.wrong_type(request), timeout=30)
                call(encoder.encode(request), timeout=30)
                to_plain.unary_unary(f"/etcdserverpb.{method}")(request.SerializeToString(), timeout=30)
        expected = state(api, plain.members[0])
        assert expected["keys"] and len(expected["users"]) == 5
        for member in mixed.members:
            assert state(api, member) == expected, member.kind
        expect_agreement(mixed)


@pytest.mark.parametrize("etcd", ["etcd35", *RELEASES])
def test_apus_ignores_the_unknown_fields_that_etcd_logs(api, etcd):
    chance = random.Random(SEED)
    encoder = EncoderForEtcd(chance, minor_version(etcd))
    with Cluster((etcd, "apus"), ["--bcrypt-cost=4"]) as mixed, open_channel(mixed.endpoints[0]) as to_etcd:
        for number in range(5):
            for method, request in requests(api.rpc, chance, number):
                to_etcd.unary_unary(f"/etcdserverpb.{method}")(encoder.encode(request), timeout=30)
        expect_agreement(mixed)
        expected = state(api, mixed.members[0])
        assert expected["keys"] and len(expected["users"]) == 5
        assert state(api, mixed.members[1]) == expected
        # etcd has also stored some of these fields.
        swap(mixed.members[0], "apus")
        assert state(api, mixed.members[0]) == expected
