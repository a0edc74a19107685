"""Callers at a follower that has yet to hear of a change of users, which they know of from the leader."""

import contextlib
import pathlib
import signal
import time

import grpc
import pytest
from kit import Cluster, open_channel, until
from kit.certificates import Authority

DENIED = "etcdserver: permission denied"


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    authority = Authority(tmp_path_factory.mktemp("pki"))
    for name in ("server", "root", "alice"):
        authority.sign(name)
    return authority


class Follower:
    """Of a cluster whose clients are known by their certificates. alice may read and write `app`."""

    def __init__(self, api, authority, cluster, stack):
        self.api, self.cluster = api, cluster
        self.leader, self.member = cluster.leader(), next(each for each in cluster.followers() if each.kind == "apus")
        for line in ("user add root:pw", "user grant-role root root", "user add alice:pw", "role add app",
                     "role grant-permission app readwrite app", "user grant-role alice app"):
            self.change(line)
        certificate, key = authority.pair("alice")
        credentials = grpc.ssl_channel_credentials(*(pathlib.Path(path).read_bytes() for path in (authority.root, key, certificate)))
        self.channel = stack.enter_context(open_channel(self.member.endpoint, credentials=credentials))
        self.kv = api.grpc.KVStub(self.channel)
        self.get()()

    def change(self, line):
        self.cluster.ctl(*line.split(), endpoints=[self.leader.endpoint], check=True)

    def token(self):
        login = self.api.rpc.AuthenticateRequest(name="alice", password="pw")
        return [("token", self.api.grpc.AuthStub(self.channel).Authenticate(login, timeout=20).token)]

    def get(self, key=b"app", metadata=()):
        return self.kv.Range.future(self.api.rpc.RangeRequest(key=key), metadata=metadata, timeout=20).exception

    def put(self, key=b"app"):
        return self.kv.Put.future(self.api.rpc.PutRequest(key=key), timeout=20).exception

    def behind(self, line, ask):
        """The refusals, or None, of calls that reach it before it has applied `line`."""
        self.member.signal(signal.SIGSTOP)
        self.change(line)
        calls = ask()
        time.sleep(0.2)  # until they are in its socket
        self.member.signal(signal.SIGCONT)
        return [(error := call()) and error.details() for call in calls]


@contextlib.contextmanager
def secured(api, authority, kinds):
    flags = [*authority.server_flags("server"), "--trusted-ca-file", authority.root, "--client-cert-auth", "--bcrypt-cost", "4"]
    with Cluster(kinds, client_scheme="https", flags=flags, ctl_flags=authority.ctl_flags("root")) as cluster, contextlib.ExitStack() as stack:
        yield Follower(api, authority, cluster, stack)


@pytest.fixture
def follower(api, authority):
    with secured(api, authority, ["apus"] * 3) as follower:
        yield follower


def test_a_certificate_counts_through_every_change(follower):
    def ask():
        return [follower.get(), follower.put(), follower.get(b"other"), follower.put(b"other")]

    assert follower.behind("auth enable", ask) == [None, None, DENIED, DENIED]
    assert follower.behind("role grant-permission app readwrite other", ask) == [None] * 4
    assert follower.behind("role revoke-permission app app", ask) == [DENIED, DENIED, None, None]
    assert follower.behind("user delete alice", ask) == [DENIED] * 4


def test_a_token_reads_until_its_password_changes(follower):
    follower.change("auth enable")
    token = follower.token()

    def ask():
        return [follower.get(b"app", token), follower.get(b"other", token)]

    assert follower.behind("role add more", ask) == [None, DENIED]
    assert follower.behind("role grant-permission app read other", ask) == [None, None]
    follower.member.signal(signal.SIGSTOP)
    follower.cluster.ctl("user", "passwd", "alice", "--interactive=false", stdin="new\n", endpoints=[follower.leader.endpoint], check=True)
    ended = {"etcdserver: revision of auth store is old", "etcdserver: invalid auth token"}
    assert set(follower.behind("role add third", ask)) <= ended


def test_beside_etcd_a_certificate_reads_and_all_members_agree_on_writes(api, authority):
    with secured(api, authority, ["apus", "apus", "etcd35"]) as follower:
        assert follower.behind("auth enable", lambda: [follower.get(), follower.put(), follower.put(b"other")]) == [None, None, DENIED]
        assert follower.behind("role add more", lambda: [follower.get()]) == [None]
        assert follower.put()() is None
        until(lambda: {each.status()["header"]["revision"] for each in follower.cluster.members} == {3})
