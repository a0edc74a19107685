"""The things that users can multiply. Each function creates so many, yields, and removes them. Then its clients disconnect."""

import base64
import hmac
import json
import socket

from kit import http2, protos
from lockstep import Client

api = protos.load()
rpc = api.rpc
SECRET = b"a secret for the tokens of this test"
# So many requests fit into the socket while no member runs.
BATCH = 100


def flags(folder):
    (folder / "secret").write_bytes(SECRET)
    return ["--max-txn-ops=10000", f"--auth-token=jwt,sign-method=HS256,priv-key={folder / 'secret'}"]


def sign_token(user, revision):
    """A login would hash a password, which takes too long under callgrind."""
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    text = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": "HS256"}, {"username": user, "revision": revision, "exp": 1 << 32}))
    return text + b"." + encode(hmac.digest(SECRET, text, "sha256"))


def open_streams(client, method, messages):
    client.socket.sendall(b"".join(client.headers(method) + client.data(message, 0) for message in messages))


def send_all(cluster, method, requests, send=Client.send_calls):
    """Returns the client, once each request has a response."""
    client, messages = Client(cluster, cluster.members[0]), [request.SerializeToString() for request in requests]
    for at in range(0, len(messages), BATCH):
        send(client, method, messages[at:at + BATCH])
        client.take(len(messages[at:at + BATCH]))
    return client


def call(cluster, method, request, token=None):
    return Client(cluster, cluster.members[0], token).call(method, request.SerializeToString())


def keys(count, prefix=b"k"):
    return [b"%s%04d" % (prefix, number) for number in range(count)]


def put_all(cluster, names, value=b""):
    send_all(cluster, "KV/Put", (rpc.PutRequest(key=name, value=value) for name in names))


def delete_prefix(cluster, prefix):
    call(cluster, "KV/DeleteRange", rpc.DeleteRangeRequest(key=prefix, range_end=prefix + b"\xff"))


def operations(cluster, count):
    put_all(cluster, keys(count))
    yield
    call(cluster, "KV/Txn", rpc.TxnRequest(success=[{"request_delete_range": {"key": key}} for key in keys(count)]
                                           + [{"request_put": {"key": key}} for key in keys(count, b"n")]))


def watch_streams(cluster, count):
    send_all(cluster, "Watch/Watch", (rpc.WatchRequest(create_request={"key": key}) for key in keys(count)), open_streams)
    yield


def keepalive_streams(cluster, count):
    send_all(cluster, "Lease/LeaseKeepAlive", [rpc.LeaseKeepAliveRequest(ID=1)] * count, open_streams)
    yield


def connections(cluster, count):
    opened = []
    for number in range(count):
        opened.append(socket.create_connection(("127.0.0.1", cluster.members[0].client_port)))
        opened[-1].sendall(http2.hello(1 << 20))
        if number % BATCH == 0:
            cluster.settle()
    yield
    for connection in opened:
        connection.close()


def watchers(cluster, count):
    put_all(cluster, keys(count))
    requests = (rpc.WatchRequest(create_request={"key": key, "prev_kv": True}) for key in keys(count))
    client = send_all(cluster, "Watch/Watch", requests, Client.send_on_stream)
    yield
    delete_prefix(cluster, b"k")
    client.take(count)


def leases(cluster, count):
    send_all(cluster, "Lease/LeaseGrant", (rpc.LeaseGrantRequest(ID=number + 1, TTL=3600) for number in range(count)))
    yield
    send_all(cluster, "Lease/LeaseRevoke", (rpc.LeaseRevokeRequest(ID=number + 1) for number in range(count)))


def waiters(cluster, count):
    def wait_for_keys(expected):
        request = rpc.RangeRequest(key=name + b"/", range_end=name + b"0", count_only=True)
        cluster.rest(2)
        assert rpc.RangeResponse.FromString(call(cluster, "KV/Range", request)).count == expected

    name = b"lock%d" % count
    call(cluster, "v3lockpb.Lock/Lock", api.lock.LockRequest(name=name))
    client = Client(cluster, cluster.members[0])
    client.send_calls("v3lockpb.Lock/Lock", [api.lock.LockRequest(name=name).SerializeToString()] * count)
    wait_for_keys(count + 1)
    yield
    cluster.disconnect()
    wait_for_keys(1)


def add_users(cluster, roles):
    send_all(cluster, "Auth/RoleAdd", (rpc.AuthRoleAddRequest(name=role) for role in sorted(set(roles.values()))))
    send_all(cluster, "Auth/UserAdd", (rpc.AuthUserAddRequest(name=user, options={"no_password": True}) for user in roles))
    send_all(cluster, "Auth/UserGrantRole", (rpc.AuthUserGrantRoleRequest(user=user, role=role) for user, role in roles.items()))


def permit(cluster, grants):
    send_all(cluster, "Auth/RoleGrantPermission", (rpc.AuthRoleGrantPermissionRequest(name=role, perm={"permType": "WRITE", "key": key})
                                                   for role, key in grants))


def users(cluster, count):
    role = f"users{count}"
    names = [f"{role}-{number}" for number in range(count)]
    add_users(cluster, dict.fromkeys(names, role))
    yield
    call(cluster, "Auth/RoleDelete", rpc.AuthRoleDeleteRequest(role=role))
    send_all(cluster, "Auth/UserDelete", (rpc.AuthUserDeleteRequest(name=name) for name in names))


def permissions(cluster, count):
    """One role has that many, and as many holders."""
    role = f"shared{count}"
    add_users(cluster, {f"{role}-{number}": role for number in range(count)})
    permit(cluster, ((role, key) for key in keys(count)))
    yield
    call(cluster, "Auth/RoleRevokePermission", rpc.AuthRoleRevokePermissionRequest(role=role, key=keys(1)[0]))
    call(cluster, "Auth/RoleDelete", rpc.AuthRoleDeleteRequest(role=role))


def quotas(cluster, count):
    """Each belongs to a tenant with a lease."""
    def grant_as_each(client, method, messages):
        for message in messages:
            client.token = next(tokens)
            client.send_calls(method, [message])

    names = [name.decode() for name in keys(count, b"tenant%d-" % count)]
    add_users(cluster, {name: name for name in [*names, "root"]})
    permit(cluster, ((name, name.encode()) for name in names))
    put_all(cluster, [b"__apus/quota/" + name.encode() for name in names], b'{"leases":10}')
    revision = rpc.AuthStatusResponse.FromString(call(cluster, "Auth/AuthStatus", rpc.AuthStatusRequest())).authRevision
    call(cluster, "Auth/AuthEnable", rpc.AuthEnableRequest())
    tokens = (sign_token(name, revision) for name in names)
    send_all(cluster, "Lease/LeaseGrant", [rpc.LeaseGrantRequest(TTL=3600)] * count, grant_as_each)
    yield
    call(cluster, "Auth/AuthDisable", rpc.AuthDisableRequest(), sign_token("root", revision))
    delete_prefix(cluster, b"__apus/quota/")
    call(cluster, "Auth/UserDelete", rpc.AuthUserDeleteRequest(name="root"))
    call(cluster, "Auth/RoleDelete", rpc.AuthRoleDeleteRequest(role="root"))


# N for each. Larger numbers take too long under callgrind.
ALL = {operations: 200, watch_streams: 200, keepalive_streams: 400, connections: 200, watchers: 200, leases: 200, waiters: 100,
       users: 50, permissions: 20, quotas: 30}
