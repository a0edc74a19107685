"""Access that is taken away ends: for tokens, watchers, certificates and the leases of other users."""

import contextlib
import http.client
import json
import re
import signal
import ssl
import subprocess

import grpc
import pytest
from kit import APUSCTL, ETCDCTL, RELEASES, Cluster, open_channel, until
from kit.certificates import Authority, peer_flags
from kit.grpc_proxy import GRPCProxy
from kit.users import ROOT, enable, jwt_flag, login, post

DENIED = "etcdserver: permission denied"
OLD = "etcdserver: revision of auth store is old"


def test_a_signed_token_ends_with_its_password(tmp_path):
    with Cluster(["apus"], flags=["--bcrypt-cost=4", jwt_flag(tmp_path)]) as cluster:
        (member,) = cluster.members
        enable(cluster)
        root, app = login(member.endpoint, "root", "rootpw"), login(member.endpoint)
        for path, request in (("changepw", {"name": "app", "password": "new"}), ("delete", {"name": "app"}),
                              ("add", {"name": "app", "password": "pw"}), ("grant", {"user": "app", "role": "root"}),
                              ("changepw", {"name": "root", "password": "new"})):
            assert "header" in post(member, f"auth/user/{path}", root, **request)
            assert post(member, "maintenance/status", app).get("message") == OLD
        fresh = login(member.endpoint, "root", "new")
        for restarts in (False, True):
            if restarts:
                member.stop()
                member.start().wait_ready()
            for path in ("maintenance/snapshot", "auth/disable", "auth/user/list", "maintenance/defragment", "lease/grant"):
                assert OLD in str(post(member, path, root))
            assert post(member, "auth/user/list", fresh)["users"] == ["app", "root"]


def test_a_token_outlasts_an_unrelated_change_and_a_restart(tmp_path):
    with Cluster(["apus"], flags=["--bcrypt-cost=4", jwt_flag(tmp_path)]) as cluster:
        (member,) = cluster.members
        enable(cluster)
        root = login(member.endpoint, "root", "rootpw")
        lease = post(member, "lease/grant", root, TTL=600)["ID"]
        assert "header" in post(member, "auth/role/add", root, name="unrelated")
        member.stop()
        member.start().wait_ready()
        assert post(member, "lease/keepalive", root, ID=lease)["result"]["TTL"] == "600"
        assert "blob" in post(member, "maintenance/snapshot", root)["result"]


def test_tokens_pass_between_etcd_and_apus(tmp_path):
    with Cluster(["apus", "etcd35"], flags=["--bcrypt-cost=4", jwt_flag(tmp_path)]) as cluster:
        apus = cluster.members[0]
        enable(cluster)
        tokens = [login(endpoint, "root", "rootpw") for endpoint in cluster.endpoints]
        apus.stop()
        apus.start().wait_ready()
        assert "header" in post(apus, "auth/role/add", tokens[1], name="unrelated")
        for token in tokens:
            assert all("hash" in post(member, "maintenance/hash", token) for member in cluster.members)
        assert "header" in post(apus, "auth/user/changepw", tokens[0], name="root", password="new")
        for restarts in (False, True):
            if restarts:
                apus.stop()
                apus.start().wait_ready()
            assert [post(apus, "auth/role/add", token, name="late").get("message") for token in tokens] == [OLD, OLD]
        # The member cannot tell that change from an unrelated one, which must not end the leases of etcd's clients.
        assert post(apus, "lease/grant", tokens[1], TTL=600)["TTL"] == "600"


def test_a_lagging_member_refuses_a_revoked_token(tmp_path):
    with Cluster(flags=["--bcrypt-cost=4", jwt_flag(tmp_path)]) as cluster:
        lagging, other = cluster.followers()
        enable(cluster)
        root = login(lagging.endpoint, "root", "rootpw")
        connections = {path: http.client.HTTPConnection(lagging.endpoint, timeout=60)
                       for path in ("auth/user/grant", "maintenance/snapshot", "auth/disable")}
        for connection in connections.values():
            connection.request("GET", "/version")
            connection.getresponse().read()
        lagging.signal(signal.SIGSTOP)
        assert "header" in post(other, "auth/user/changepw", root, name="root", password="new")
        for path, connection in connections.items():
            connection.request("POST", f"/v3/{path}", '{"user": "app", "role": "root"}', {"Authorization": root})
        lagging.signal(signal.SIGCONT)
        for path, connection in connections.items():
            assert OLD in connection.getresponse().read().decode(), path


@pytest.fixture
def watched(api):
    """A cluster in which `app` watches and observes an election whose leader has the value 1."""
    with Cluster(["apus"], flags=["--bcrypt-cost=4"]) as cluster, open_channel(cluster.endpoints[0]) as channel:
        enable(cluster)
        cluster.ctl(*ROOT, "put", "app/e/1", "1", check=True)
        options = {"metadata": [("token", login(cluster.endpoints[0]))], "timeout": 120}
        watch = api.grpc.WatchStub(channel).Watch(iter([api.rpc.WatchRequest(create_request={"key": b"app/e/1"})]), **options)
        observer = api.election_grpc.ElectionStub(channel).Observe(api.election.LeaderRequest(name=b"app/e"), **options)
        assert next(watch).created and next(observer).kv.value == b"1"
        until(lambda: cluster.members[0].metric("etcd_debugging_mvcc_watcher_total") == 2)
        yield cluster, watch, observer


def test_watchers_wait_for_their_permission_and_miss_nothing(watched):
    cluster, watch, observer = watched
    (member,) = cluster.members
    cluster.ctl(*ROOT, "user", "revoke-role", "app", "app", check=True)
    for value in "23":
        cluster.ctl(*ROOT, "put", "app/e/1", value, check=True)
    until(lambda: member.metric("etcd_debugging_mvcc_slow_watcher_total") == 2)
    assert member.metric("etcd_debugging_mvcc_events_total") == 0
    cluster.ctl(*ROOT, "user", "grant-role", "app", "app", check=True)
    assert [event.kv.value for event in next(watch).events] == [b"2", b"3"]
    assert [next(observer).kv.value for _ in range(2)] == [b"2", b"3"]
    for message in ("paused a watch", "resumed a watch"):
        pattern = message + r'.*"user":"app","remote-addr":"127.0.0.1:\d+","key":"app/e/1"'
        until(lambda pattern=pattern: len(re.findall(pattern, member.log_text())) == 2, what=message)


def test_a_watch_can_begin_after_a_change_of_another_user(api, tmp_path):
    with Cluster(["apus"], flags=["--bcrypt-cost=4", jwt_flag(tmp_path)]) as cluster, open_channel(cluster.endpoints[0]) as channel:
        enable(cluster)
        options = {"metadata": [("token", login(cluster.endpoints[0]))], "timeout": 60}

        def refusal(key):
            return next(api.grpc.WatchStub(channel).Watch(iter([api.rpc.WatchRequest(create_request={"key": key})]), **options)).cancel_reason

        cluster.ctl(*ROOT, "user", "add", "other:word", check=True)
        assert refusal(b"app/k") == "" and DENIED in refusal(b"secret")
        cluster.ctl(*ROOT, "user", "passwd", "app", "--interactive=false", stdin="new\n", check=True)
        assert OLD in refusal(b"app/k")


def test_watchers_end_with_their_password(watched):
    cluster, *streams = watched
    cluster.ctl(*ROOT, "user", "passwd", "app", "--interactive=false", stdin="new\n", check=True)
    cluster.ctl(*ROOT, "put", "app/e/1", "secret", check=True)
    for stream in streams:
        with pytest.raises(grpc.RpcError, match="log in and watch again") as ended:
            next(stream)
        assert ended.value.code() == grpc.StatusCode.UNAVAILABLE


@pytest.mark.parametrize("program", [ETCDCTL["3.5"], APUSCTL, *(folder / "etcdctl" for folder in RELEASES.values())],
                         ids=["etcdctl", "apusctl", *RELEASES])
@pytest.mark.parametrize("is_proxied", [False, True])
def test_stock_clients_log_in_again_and_miss_nothing(program, is_proxied, tmp_path):
    """The client with the password continues. The one without a login gets no later event."""
    with Cluster(["apus"], flags=["--bcrypt-cost=4"]) as cluster, contextlib.ExitStack() as stack:
        endpoint = stack.enter_context(GRPCProxy(cluster.endpoints)).endpoint if is_proxied else cluster.endpoints[0]

        def watch(name, *flags):
            output = stack.enter_context((tmp_path / name).open("w"))
            command = [program, "--endpoints", endpoint, *flags, "watch", "--rev=1", "k"]
            process = stack.enter_context(subprocess.Popen(command, stdout=output, stderr=subprocess.DEVNULL, env={}))
            stack.callback(process.kill)
            return process

        def values(name):
            return (tmp_path / name).read_text().split()[2::3]

        def put(value):
            cluster.ctl(*ROOT, "put", "k", value, check=True)
            until(lambda: value in values("user"), 20, value)

        cluster.ctl("user", "add", "root:rootpw", check=True)
        watch("user", *ROOT)
        stranger = watch("stranger")
        put("open")
        until(lambda: values("stranger"))
        cluster.ctl("auth", "enable", check=True)
        put("enabled")
        cluster.ctl(*ROOT, "user", "passwd", "root", "--interactive=false", stdin="rootpw\n", check=True)
        put("set-again")
        assert stranger.wait(20) != 0
        assert (values("user"), values("stranger")) == (["open", "enabled", "set-again"], ["open"])


@pytest.mark.extended
def test_the_watchers_of_a_deleted_user_are_cancelled(watched):
    cluster, watch, observer = watched
    cluster.ctl(*ROOT, "user", "delete", "app", check=True)
    cluster.ctl(*ROOT, "put", "app/e/1", "2", check=True)
    response = next(watch)
    assert (response.canceled, response.cancel_reason, len(response.events)) == (True, DENIED, 0)
    with pytest.raises(grpc.RpcError) as ended:
        next(watch)
    assert (ended.value.code(), ended.value.details()) == (grpc.StatusCode.UNAVAILABLE, DENIED)
    with pytest.raises(grpc.RpcError) as ended:
        next(observer)
    assert ended.value.code() == grpc.StatusCode.UNKNOWN


def test_only_the_connections_of_a_revoked_certificate_are_closed(tmp_path):
    authority = Authority(tmp_path)
    authority.sign("server")
    flags = [*authority.server_flags("server"), "--trusted-ca-file", authority.root, "--client-crl-file", authority.revoke()]
    with Cluster(["apus"], client_scheme="https", flags=flags, ctl_flags=authority.ctl_flags("server")) as cluster:
        def watch(name):
            context = ssl.create_default_context(cafile=authority.root)
            context.load_cert_chain(*authority.sign(name))
            connection = http.client.HTTPSConnection(cluster.endpoints[0], timeout=60, context=context)
            connection.request("POST", "/v3/watch", '{"create_request": {"key": "aw=="}}')
            response = connection.getresponse()
            assert json.loads(response.readline())["result"]["created"]
            return response

        with watch("stolen") as stolen, watch("kept") as kept:
            authority.revoke("stolen")
            with pytest.raises(http.client.IncompleteRead):
                stolen.read()
            cluster.ctl("put", "k", "v", check=True)
            assert json.loads(kept.readline())["result"]["events"]
        cluster.members[0].wait_log("certificate serial 12 revoked")


def test_members_close_their_own_connections_to_a_revoked_peer(tmp_path):
    authority = Authority(tmp_path)
    for name in ("server", "stolen"):
        authority.sign(name)
    cluster = Cluster(peer_scheme="https", flags=peer_flags(authority, "--peer-crl-file", authority.revoke()))
    *honest, thief = cluster.members
    # Its own connections stay acceptable, so only those that the others have opened are revoked.
    certificate, key = authority.pair("server")
    thief.flags = [*authority.server_flags("stolen", prefix="peer-"), "--peer-client-cert-file", certificate, "--peer-client-key-file", key]
    with cluster:
        authority.revoke("stolen")
        for member in honest:
            member.wait_log("certificate serial 12 revoked", timeout=40)
        until(lambda: cluster.ctl("put", "k", "v", endpoints=[honest[0].endpoint]).returncode == 0, 40, "write without the thief")


def test_a_foreign_lease_is_refused_beside_an_etcd_that_would_allow_it():
    with Cluster(["apus", "etcd35"], flags=["--bcrypt-cost=4"]) as cluster:
        apus, etcd = cluster.members
        until(lambda: apus.metrics().count('etcd_cluster_version{cluster_version="3.5"} 1'), 30)
        enable(cluster)
        root, app = login(etcd.endpoint, "root", "rootpw"), login(apus.endpoint)
        foreign, own = (post(etcd, "lease/grant", root, TTL=600)["ID"] for _ in range(2))
        assert "header" in post(etcd, "kv/put", root, key=b"other", lease=foreign)
        for lease, error in ((foreign, DENIED), (own, None)):
            txn = {"success": [{"request_put": {"key": b"app/k", "lease": lease}}]}
            for path, request in (("kv/txn", txn), ("kv/txn", {"success": [{"request_txn": txn}]}),
                                  ("lock/lock", {"name": b"app/l", "lease": lease}), ("election/campaign", {"name": b"app/e", "lease": lease})):
                assert post(apus, path, app, **request).get("message") == error, path
        # An entry that etcd has accepted is still applied alike.
        assert post(etcd, "kv/txn", app, success=[{"request_put": {"key": b"app/k", "lease": foreign}}])["succeeded"]
        assert post(apus, "kv/range", app, key=b"app/k")["kvs"][0]["lease"] == foreign
