"""Enables authentication, and acts as its users."""

import base64
import json

from . import protos
from .certificates import Authority
from .channels import open_channel
from .client import get

ROOT = ("--user", "root:rootpw")


def enable(cluster, version="3.5", **options):
    """Root, and `app`, who may read and write what begins with `app/`."""
    def ctl(*arguments):
        return cluster.ctl(*arguments, version=version, check=True, **options).stdout
    assert ctl("user", "add", "root:rootpw") == "User root created\n"
    assert ctl("auth", "enable") == "Authentication Enabled\n"
    assert ctl(*ROOT, "user", "add", "app:pw") == "User app created\n"
    ctl(*ROOT, "role", "add", "app")
    ctl(*ROOT, "role", "grant-permission", "app", "readwrite", "app/", "--prefix")
    ctl(*ROOT, "user", "grant-role", "app", "app")
    cluster.wait_applied()


def check_rights(cluster, endpoint, version="3.5"):
    def ctl(*arguments):
        return cluster.ctl(*arguments, endpoints=[endpoint], version=version)
    assert ctl("--user", "app:pw", "put", "app/k", "v").stdout == "OK\n"
    assert ctl("--user", "app:pw", "get", "app/k").stdout == "app/k\nv\n"
    for arguments, code, text in (
            (("--user", "app:pw", "get", "other"), 1, "Error: etcdserver: permission denied"),
            (("--user", "app:pw", "put", "other", "v"), 1, "Error: etcdserver: permission denied"),
            (("--user", "app:pw", "user", "list"), 1, "Error: etcdserver: permission denied"),
            (("get", "app/k"), 1, "Error: etcdserver: user name is empty"),
            (("--user", "app:no", "get", "app/k"), 2,
             "Error: etcdserver: authentication failed, invalid user ID or password")):
        done = ctl(*arguments)
        assert (done.returncode, done.stderr.splitlines()[-1]) == (code, text), (endpoint, arguments)


def login(endpoint, name="app", password="pw"):
    """Concurrent calls of this and of `put` use one connection, as the threads of one client do."""
    api = protos.load()
    with open_channel(endpoint, is_shared=True) as channel:
        return api.grpc.AuthStub(channel).Authenticate(
            api.rpc.AuthenticateRequest(name=name, password=password), timeout=60).token


def put(endpoint, token):
    api = protos.load()
    with open_channel(endpoint, is_shared=True) as channel:
        api.grpc.KVStub(channel).Put(api.rpc.PutRequest(key=b"app/k"), metadata=(("token", token),),
                                     timeout=30)


def post(member, path, token=None, **request):
    """Calls the JSON gateway, and returns the first message of the response. Bytes are sent as base64."""
    body = json.dumps(request, default=lambda value: base64.b64encode(value).decode())
    headers = {"Content-Type": "application/json"} | ({"Authorization": token} if token else {})
    text = get(member.client_port, path if path.startswith("/") else f"/v3/{path}", "POST", headers, body, timeout=60)[1]
    return json.loads(text.splitlines()[0])


def jwt_flag(folder):
    """Creates a key pair, and returns the flag that signs tokens with it."""
    return f"--auth-token=jwt,sign-method=ES256,priv-key={Authority(folder).pair('ca')[1]}"
