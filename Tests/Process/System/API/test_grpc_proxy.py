"""`apus grpc-proxy start`. The conformance suite can run through it too: see docs/testing.md."""

import base64
import concurrent.futures
import contextlib
import http.client
import json
import re
import signal
import socket
import ssl
import subprocess
import time
import urllib.error
import urllib.request

import grpc
import pytest
from kit import APUSCTL, BUILD, Cluster, Writer, budgets, free_ports, http2, name_server, until, users
from kit.certificates import Authority
from kit.client import get
from kit.diagnosis import doctor
from kit.grpc_proxy import GRPCProxy
from kit.load import resident
from kit.paths import RELEASES
from kit.streams import client_at, code_of, connected, id_of, open_stream, settled, watch, watchers
from kit.websocket_client import WebSocket

MIB = 1 << 20
RANGE = b"/etcdserverpb.KV/Range"


@pytest.fixture(scope="module")
def single():
    with Cluster(("apus",)) as cluster:
        yield cluster


def page(url, context=None):
    with urllib.request.urlopen(url, timeout=10, context=context) as response:
        return response.read().decode()


def test_calls_are_relayed_as_they_are(api, single):
    member, = single.members
    with GRPCProxy(single.endpoints) as proxy, connected(api, proxy) as client, connected(api, member) as direct:
        # A cache would keep the first value.
        for value in (b"old", b"new"):
            direct.put(b"plain", value)
            assert client.get(b"plain", serializable=True).kvs[0].value == value
        large = bytes(range(256)) * 4096
        puts = [client.kv.Put.future(api.rpc.PutRequest(key=b"large%d" % (n % 3), value=large), timeout=60) for n in range(24)]
        assert all(put.result().header.revision for put in puts)
        request = api.rpc.RangeRequest(key=b"large", range_end=b"largf")
        for compression in (None, grpc.Compression.Gzip):
            assert [kv.value for kv in client.kv.Range(request, timeout=60, compression=compression).kvs] == [large] * 3
        assert code_of(client.put, b"k", large * 2) == grpc.StatusCode.RESOURCE_EXHAUSTED
        assert client.maintenance.Hash(api.rpc.HashRequest(), timeout=10).hash

        events, requests = watch(api, client, b"plain")
        requests.put(api.rpc.WatchRequest(progress_request=api.rpc.WatchProgressRequest()))
        assert next(events).header.revision == direct.get(b"plain").header.revision
        until(lambda: watchers(member) == 1)
        events.cancel()
        until(lambda: watchers(member) == 0)

        assert single.ctl("member", "list", endpoints=[proxy.endpoint]).stdout.split(", ")[4] == proxy.endpoint
        assert json.loads(get(proxy.port, "/v3/kv/range", "POST", body='{"key": "cGxhaW4="}')[1])["kvs"][0]["value"] == "bmV3"
        assert [get(proxy.port, path)[0] for path in ("/health", "/proxy/health", "/ui")] == [200, 200, 404]
        assert "etcd_server_has_leader 1" in get(proxy.port, "/metrics")[1]
        assert re.search(r'grpc_server_handled_total{grpc_code="OK",grpc_method="Put".*} 24\n', get(proxy.port, "/proxy/metrics")[1])


def test_metadata_deadline_and_advice_pass_through(api):
    """The member is a stand-in that reports what it gets, for a method that the proxy does not know."""
    def report(request, context):
        context.set_trailing_metadata([("apus-hint", "wait")])
        context.abort(grpc.StatusCode.ABORTED, f"{request.decode()} {dict(context.invocation_metadata())['own']} {context.time_remaining()}")

    port, = free_ports(1)
    handler = grpc.method_handlers_generic_handler("new.Service", {"Method": grpc.unary_unary_rpc_method_handler(report)})
    with concurrent.futures.ThreadPoolExecutor(1) as pool, GRPCProxy([f"127.0.0.1:{port}"]) as proxy, connected(api, proxy) as client:
        server = grpc.server(pool, [handler])
        server.add_insecure_port(f"127.0.0.1:{port}")
        server.start()
        failure = client.channel.unary_unary("/new.Service/Method").future("größe%".encode(), metadata=[("own", "value")], timeout=60).exception()
        server.stop(None).wait()
    request, value, seconds = failure.details().split()
    assert (failure.code(), request, value) == (grpc.StatusCode.ABORTED, "größe%", "value") and 30 < float(seconds) < 62
    assert dict(failure.trailing_metadata()) == {"apus-hint": "wait"}


def test_a_namespace(api, single):
    rpc = api.rpc
    with (GRPCProxy(single.endpoints, "--namespace=tenant/") as proxy, connected(api, proxy) as client,
          connected(api, single.members[0]) as direct):
        leases = api.grpc.LeaseStub(client.channel)
        lease = leases.LeaseGrant(rpc.LeaseGrantRequest(TTL=60), timeout=10).ID
        (events, _), (nameless, _) = watch(api, client, b"a"), watch(api, client, b"")
        unlimited, _ = watch(api, client, b"", b"\0")
        for key in (b"tenant0", b"\0"):
            direct.kv.Put(rpc.PutRequest(key=key, value=b"foreign", lease=lease), timeout=10)
        client.kv.Put(rpc.PutRequest(key=b"a", value=b"own", lease=lease), timeout=10)
        assert direct.get(b"tenant/a").kvs[0].value == b"own"
        assert next(events).events[0].kv.key == next(unlimited).events[0].kv.key == b"a"
        assert leases.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease, keys=True), timeout=10).keys == [b"a"]

        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0")
        nested = rpc.RequestOp(request_txn=rpc.TxnRequest(success=[rpc.RequestOp(request_range=everything)]))
        done = client.kv.Txn(rpc.TxnRequest(compare=[rpc.Compare(key=b"a", target="VALUE", value=b"own")], success=[nested]), timeout=10)
        assert [kv.key for kv in done.responses[0].response_txn.responses[0].response_range.kvs] == [b"a"]
        assert [kv.key for part in client.kv.RangeStream(everything, timeout=10) for kv in part.range_response.kvs] == [b"a"]
        assert code_of(client.kv.DeleteRange, rpc.DeleteRangeRequest(range_end=b"\0"), timeout=10) == grpc.StatusCode.INVALID_ARGUMENT
        deleted = client.kv.DeleteRange(rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0", prev_kv=True), timeout=10)
        assert [kv.key for kv in deleted.prev_kvs] == [b"a"]
        client.put(b"\0", b"own")
        assert next(nameless).events[0].kv.value == b"own"
        assert code_of(client.channel.unary_unary(RANGE.decode()), b"\x0a\x05a", timeout=10) == grpc.StatusCode.INTERNAL
        assert get(proxy.port, "/v3/kv/range", "POST", body='{"key": "dGVuYW50MA=="}')[0] == 501


def test_a_namespace_gives_no_key_to_a_transaction_without_one(api, single):
    keyless = {"range_end": b"\0"}
    deletion = {"success": [{"request_delete_range": keyless}]}
    with (GRPCProxy(single.endpoints, "--namespace=kept/") as proxy, connected(api, proxy) as client,
          connected(api, single.members[0]) as direct):
        client.put(b"k", b"v")
        for fields in (deletion, {"failure": [{"request_txn": deletion}]}, {"success": [{"request_range": keyless}]}, {"compare": [keyless]}):
            for caller in (direct, client):
                with pytest.raises(grpc.RpcError, match="key is not provided"):
                    caller.kv.Txn(api.rpc.TxnRequest(**fields), timeout=10)
        assert client.get(b"k").count == 1


def test_each_call_has_its_own_token(api, tmp_path):
    with (Cluster(("apus",), ["--bcrypt-cost=4", f"--audit-log={tmp_path}/audit"]) as cluster, GRPCProxy(cluster.endpoints) as proxy,
          connected(api, proxy) as client):
        users.enable(cluster)
        app, root = ([("token", users.login(proxy.endpoint, *login))] for login in (("app", "pw"), ("root", "rootpw")))
        secret = api.rpc.RangeRequest(key=b"secret", serializable=True)
        client.kv.Range(secret, metadata=root, timeout=10)
        assert code_of(client.kv.Range, secret, metadata=app, timeout=10) == grpc.StatusCode.PERMISSION_DENIED
        leases = api.grpc.LeaseStub(client.channel)
        lease = leases.LeaseGrant(api.rpc.LeaseGrantRequest(TTL=60), metadata=app, timeout=10).ID
        renewal = api.rpc.LeaseKeepAliveRequest(ID=lease)
        assert next(leases.LeaseKeepAlive(iter([renewal]), metadata=app, timeout=10)).TTL == 60
        _first, (events, _) = (watch(api, client, b"app/k", metadata=token) for token in (app, root))
        cluster.ctl(*users.ROOT, "user", "delete", "app", check=True)
        client.kv.Put(api.rpc.PutRequest(key=b"app/k", value=b"v"), metadata=root, timeout=10)
        assert next(events).events[0].kv.value == b"v"
        assert [get(proxy.port, "/health")[0] for _ in range(3)] == [200] * 3

        def advice():
            return str(doctor(cluster, *users.ROOT, "--keys=false")[1]["clients"]["findings"])

        # One refusal may be a person who forgot to log in.
        assert code_of(next, leases.LeaseKeepAlive(iter([renewal]), timeout=10)) == grpc.StatusCode.INVALID_ARGUMENT
        assert "grpc-proxy" not in advice()
        # The two denied reads are the user's and the first of the health checks.
        denied = [line for line in (tmp_path / "audit").read_text().splitlines() if '"denied"' in line and "Range" in line]
        assert len(denied) == 2, denied
        with GRPCProxy(cluster.endpoints, kind="etcd35") as theirs, connected(api, theirs) as other:
            renewals, _ = open_stream(api.grpc.LeaseStub(other.channel).LeaseKeepAlive, renewal, metadata=root)
            until(lambda: "replace it with apus grpc-proxy" in advice(), 20)
            renewals.cancel()


def test_tls_on_both_sides_and_metrics_alone(tmp_path):
    inner, outer = Authority(tmp_path / "inner"), Authority(tmp_path / "outer")
    for authority, name in ((inner, "member"), (inner, "named"), (outer, "proxy"), (outer, "client"), (outer, "revoked")):
        authority.sign(name)
    inner.sign("anonymous", common_name="")
    private, public = free_ports(2)
    flags = [*inner.server_flags("member"), "--trusted-ca-file", inner.root, f"--listen-metrics-urls=https://127.0.0.1:{private}"]
    serving = [*outer.server_flags("proxy"), "--trusted-ca-file", outer.root, "--client-crl-file", outer.revoke("revoked")]

    def context(name=None):
        made = ssl.create_default_context(cafile=outer.root)
        if name:
            made.load_cert_chain(*outer.pair(name))
        return made

    with Cluster(("apus",), flags, client_scheme="https") as cluster:
        with GRPCProxy(cluster.endpoints, *inner.ctl_flags("anonymous"), *serving) as proxy:
            def put():
                return cluster.ctl(*outer.ctl_flags("client"), "put", "k", "v", endpoints=[proxy.endpoint]).stdout

            assert put() == "OK\n"
            assert "etcdcluster" in page(f"https://{proxy.endpoint}/version", context("client"))
            # A certificate that would make every client a user is not taken up later either.
            inner.sign("anonymous", common_name="root")
            cluster.ctl_flags = inner.ctl_flags("named")
            users.enable(cluster)
            cluster.ctl_flags = []
            assert put() == ""

        inner.sign("root")
        with GRPCProxy(cluster.endpoints, *inner.ctl_flags("root"), f"--metrics-addr=http://127.0.0.1:{public}") as proxy:
            assert "without a common name" in cluster.ctl("put", "k", "v", endpoints=[proxy.endpoint]).stderr
            assert get(proxy.port, "/v3/kv/range", "POST", body="{}")[0] == 404

        with GRPCProxy([f"https://127.0.0.1:{private}"], *inner.ctl_flags("named"), *serving, "--advertise-client-url=",
                       f"--metrics-addr=https://127.0.0.1:{public}") as proxy:
            proxy.wait_log("started gRPC proxy")
            url = f"https://127.0.0.1:{public}"
            assert "etcd_server_has_leader 1" in page(f"{url}/metrics", context("client"))
            over_http2 = subprocess.check_output(["curl", "-sf", "--http2", "--noproxy", "*", *outer.curl_flags("client"), f"{url}/metrics"])
            assert b"etcd_server_has_leader 1" in over_http2
            for name in (None, "revoked"):
                with pytest.raises(OSError):
                    page(f"{url}/metrics", context(name))
            with pytest.raises(urllib.error.HTTPError, match="404"):
                page(f"{url}/version", context("client"))
    assert "non empty Common Name (named)" in refusal(*inner.ctl_flags("named"))


def test_a_certificate_without_a_name_is_no_client_of_its_own(api, tmp_path):
    """Otherwise all clients of the proxy would have one fair share together."""
    authority = Authority(tmp_path / "ca")
    authority.sign("member")
    authority.sign("anonymous", common_name="")
    flags = [*authority.server_flags("member"), "--trusted-ca-file", authority.root, "--client-cert-auth"]
    with (Cluster(("apus",), flags, client_scheme="https") as cluster,
          GRPCProxy(cluster.endpoints, *authority.ctl_flags("anonymous")) as proxy, connected(api, proxy) as client):
        client.put(b"k", b"v", timeout=10)
        report = subprocess.check_output([APUSCTL, "--endpoints", *cluster.endpoints, *authority.ctl_flags("anonymous"),
                                          "usage", "--load", "--by=client", "-w", "json"], timeout=30)
        assert [base64.b64decode(row["name"]) for row in json.loads(report)["rows"]] == [b"address:127.0.0.1"]


def test_no_name_in_its_certificate_logs_a_client_in(tmp_path):
    authority = Authority(tmp_path / "ca")
    authority.sign("member")
    authority.sign("proxy", common_name="", names="DNS:root")
    flags = [*authority.server_flags("member"), "--trusted-ca-file", authority.root, "--client-cert-auth", "--client-cert-user=dns", "--bcrypt-cost=4"]
    with Cluster(("apus",), flags, client_scheme="https") as cluster, GRPCProxy(cluster.endpoints, *authority.ctl_flags("proxy")) as proxy:
        for words in ("user add root:pw", "auth enable", "put k v"):
            cluster.ctl(*authority.ctl_flags("proxy"), *words.split(), check=True)
        assert "user name is empty" in cluster.ctl("put", "k", "v", endpoints=[proxy.endpoint]).stderr


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_foreign_web_pages_are_refused_over_tls(kind, tmp_path):
    authority = Authority(tmp_path / "ca")
    authority.sign("proxy")
    value = base64.b64encode(bytes(300_000)).decode()
    with Cluster((kind,)) as cluster, GRPCProxy(cluster.endpoints, *authority.server_flags("proxy")) as proxy:
        def curl(version, path, *flags, **body):
            command = ["curl", "-s", version, "--noproxy", "*", *authority.curl_flags(), *flags, "-d@-", f"https://{proxy.endpoint}/v3/{path}"]
            return json.loads(subprocess.check_output(command, input=json.dumps(body).encode(), timeout=30))

        for version in ("--http2", "--http1.1"):
            assert "header" in curl(version, "kv/put", f"-HOrigin: https://{proxy.endpoint}", key="aw==", value=value)
            for header in ("Origin: https://other.example", "Sec-Fetch-Site: cross-site"):
                assert "--cors" in curl(version, "kv/put", "-H", header, key="aw==")["message"]
            assert curl(version, "kv/range", key="aw==")["kvs"][0]["value"] == value
        # A browser reuses the connection of an innocent request.
        context = ssl.create_default_context(cafile=authority.root)
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", proxy.port, context=context, timeout=10)) as browser:
            browser.request("GET", "/version")
            assert b"etcdcluster" in browser.getresponse().read()
            browser.request("POST", "/v3/kv/put", '{"key": "aw=="}', {"Origin": "https://other.example"})
            assert browser.getresponse().status == 403
        assert curl("--http2", "kv/range", key="aw==")["kvs"][0]["version"] == "2"


@pytest.mark.parametrize("kind", ["apus", "etcd35", *RELEASES])
def test_no_json_client_acts_as_the_certificate_of_the_member(kind, tmp_path):
    authority = Authority(tmp_path / "ca")
    authority.sign("root")
    authority.sign("proxy", common_name="")
    flags = [*authority.server_flags("root"), "--trusted-ca-file", authority.root, "--client-cert-auth", "--bcrypt-cost=4"]
    key = '{"key": "aw=="}'
    with (Cluster((kind,), flags, client_scheme="https", ctl_flags=authority.ctl_flags("root")) as cluster,
          GRPCProxy(cluster.endpoints, *authority.ctl_flags("proxy")) as proxy):
        def over_websocket(protocol=None):
            stream = WebSocket(proxy.port, "/v3/watch", protocol)
            with stream.socket:
                stream.send(f'{{"create_request": {key}}}')
                return json.loads(stream.receive()[1])["result"]

        # etcd 3.5.1 takes no token from a WebSocket, and refuses an invalid one without authentication.
        if kind != "etcd35":
            assert "canceled" not in over_websocket()
        for words in ("user add root:pw", "auth enable"):
            cluster.ctl(*words.split(), check=True)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", proxy.port, timeout=10)) as connection:
            def post(path, body, headers):
                connection.request("POST", f"/v3/{path}", body, headers)
                return json.load(connection.getresponse())

            token = post("auth/authenticate", '{"name": "root", "password": "pw"}', {})["token"]
            assert "header" not in post("kv/put", key, {"Accept": "ü"})
            for headers in ({}, {"Connection": "Upgrade", "Upgrade": "h2c"}, {}):
                assert "user name is empty" in str(post("kv/put", key, headers))
                assert "header" in post("kv/put", iter([key[:4].encode(), key[4:].encode()]), headers | {"Authorization": token})
        over_http2 = subprocess.check_output(["curl", "-s", "--http2-prior-knowledge", "--noproxy", "*", "-HAccept:", "-d", key,
                                              f"http://{proxy.endpoint}/v3/kv/put"], timeout=30)
        assert b"user name is empty" in over_http2
        assert over_websocket().get("canceled")
        if kind != "etcd35":
            assert "canceled" not in over_websocket(f"Bearer, {token}")


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_a_declined_websocket_ends_its_connection(kind):
    """The proxy does not check what follows, and the member would read it as requests."""
    with (Cluster((kind,)) as cluster, GRPCProxy(cluster.endpoints) as proxy,
          socket.create_connection(("127.0.0.1", proxy.port), timeout=10) as client):
        client.sendall(b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        assert b"etcdcluster" in client.makefile("rb").read()


def test_named_origins_and_websockets_pass(single):
    with GRPCProxy(single.endpoints, "--cors=https://own.example:443") as proxy:
        assert [get(proxy.port, "/version", headers={"Origin": f"https://{name}.example"})[0] for name in ("own", "other")] == [200, 403]
        stream = WebSocket(proxy.port, "/v3/watch")
        with stream.socket:
            for _ in range(2):
                stream.send('{"create_request": {"key": "aw=="}}')
                assert json.loads(stream.receive()[1])["result"]["created"]


def test_tools_are_right_in_a_namespace_or_refuse(tmp_path):
    with Cluster(("apus",), [f"--backup-to=file://{tmp_path}"]) as cluster, GRPCProxy(cluster.endpoints, "--namespace=shop/") as proxy:
        def run(*words, at=proxy):
            return subprocess.run([APUSCTL, "--endpoints", at.endpoint, *words], capture_output=True, text=True, timeout=60, check=False)

        for value in ("good", "bad"):
            run("put", "k", value)
        until(lambda: run("backup", "check", at=cluster.members[0]).returncode == 0, 60)
        undo = ["undo", "--prefix=k", "--to-revision=2", "--yes"]
        for words, text in (([*undo, f"--from=file://{tmp_path}"], "--namespace"), (["quota", "set", "k", "--keys=1"], "--namespace"),
                            (["doctor"], "gRPC proxy"), (["usage", "--load"], "gRPC proxy"), (["backup", "check"], "gRPC proxy")):
            done = run(*words)
            assert done.returncode == 1 and text in done.stderr, done
        assert run("get", "--prefix", "").stdout == "k\nbad\n"
        assert run(*undo).returncode == 0 and run("get", "k").stdout == "k\ngood\n"


@pytest.mark.extended
@pytest.mark.skipif(not name_server.is_possible(), reason="needs port 53 and the right to mount")
def test_new_clients_are_served_while_names_do_not_resolve(api, single, tmp_path):
    with (name_server.NameServer(tmp_path, {"m.apus.test": "127.0.0.1"}) as names,
          GRPCProxy([f"m.apus.test:{single.members[0].client_port}"], prefix=names.prefix()) as proxy, connected(api, proxy) as client):
        until(lambda: get(proxy.port, "/health")[0] == 200)
        names.failing.add("m.apus.test")
        client.put(b"k", b"v", timeout=10)
        assert [get(proxy.port, path)[0] for path in ("/version", "/metrics")] == [200, 200]


@pytest.mark.extended
@pytest.mark.skipif(not name_server.is_possible(), reason="needs port 53 and the right to mount")
def test_new_clients_follow_a_name_away_from_a_silent_host(api, tmp_path):
    old, new = Cluster(("apus",)), Cluster(("apus",))
    port = old.members[0].client_port
    new.flags = [f"--listen-client-urls={new.members[0].client_url},http://127.0.0.2:{port}"]
    with (old, new, name_server.NameServer(tmp_path, {"m.apus.test": "127.0.0.1"}) as names,
          GRPCProxy([f"m.apus.test:{port}"], prefix=names.prefix()) as proxy, connected(api, proxy) as client):
        until(lambda: get(proxy.port, "/health")[0] == 200)
        old.members[0].signal(signal.SIGSTOP)
        names.addresses["m.apus.test"] = "127.0.0.2"
        client.put(b"k", b"v", timeout=10)
        assert get(proxy.port, "/version")[0] == 200


def refusal(*flags):
    done = subprocess.run([BUILD / "apus", "grpc-proxy", "start", "--listen-addr=127.0.0.1:0", "--endpoints=127.0.0.1:1", *flags],
                          capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 1, done.stderr
    return done.stderr


def test_flags_that_cannot_work_are_refused():
    for flags, text in (
            (["--resolver-prefix=p"], "--resolver-ttl"), (["--trusted-ca-file=ca.pem"], "needs --cert-file"),
            (["--metrics-addr=https://127.0.0.1:0"], "needs --cert-file"), (["--tls-min-version=1.3"], "one of: TLS1.2, TLS1.3"),
            (["--memory-budget=512"], "at least 1MiB"), (["--cors=example.test"], "expected * or URLs"),
            (["--listen-addr=127.0.0.1:1"], "is the proxy itself"), (["--cacert=missing.pem"], "missing.pem")):
        assert text in refusal(*flags)


def test_it_starts_without_a_member_and_names_the_flags_that_it_ignores(api):
    ignored = ["enable-pprof", "permit-without-stream", "experimental-serializable-ordering", "experimental-enable-grpc-logging",
               "experimental-leasing-prefix=p", "tls-min-version=TLS1.3"]
    cluster = Cluster(("apus",))
    with (contextlib.ExitStack() as stack, GRPCProxy(cluster.endpoints, *(f"--{flag}" for flag in ignored)) as proxy,
          connected(api, proxy) as client):
        stack.push(cluster)
        proxy.wait_log("started gRPC proxy")
        assert sorted(re.findall(r'"flag has no effect","flag":"(.*?)"', proxy.log_text())) == sorted(flag.split("=")[0] for flag in ignored)
        put = client.kv.Put.future(api.rpc.PutRequest(key=b"early"), timeout=30)
        assert [get(proxy.port, path)[0] for path in ("/health", "/metrics", "/version")] == [503, 502, 502]
        cluster.start()
        assert put.result().header.revision == 2


def test_automatic_tls(single):
    with GRPCProxy(single.endpoints, "--auto-tls") as proxy:
        done = single.ctl("--cacert", proxy.folder / "default.proxy/fixtures/proxy/cert.pem", "put", "k", "v", endpoints=[proxy.endpoint])
        assert done.stdout == "OK\n", done.stderr


def test_proxies_of_both_kinds_list_each_other(api, single):
    def listed(proxy):
        with connected(api, proxy) as client:
            members = api.grpc.ClusterStub(client.channel).MemberList(api.rpc.MemberListRequest(), timeout=10).members
        return {(member.name, *member.clientURLs) for member in members}

    flags = ["--resolver-prefix=proxies", "--resolver-ttl=600"]
    with GRPCProxy(single.endpoints, *flags, kind="etcd35") as theirs, GRPCProxy(single.endpoints, *flags) as ours:
        both = {(socket.gethostname(), proxy.endpoint) for proxy in (ours, theirs)}
        until(lambda: listed(ours) == listed(theirs) == both, details=lambda: (listed(ours), listed(theirs)))
        ours.process.terminate()
        assert ours.process.wait(10) == 0
        assert single.ctl("get", "--prefix", "proxies/", "--keys-only").stdout.split() == [f"proxies/{theirs.endpoint}"]


@pytest.mark.parametrize("size, count", [(100_000, 2000), (MIB, 200)])
def test_a_client_that_does_not_read_holds_little_memory(api, single, size, count):
    with GRPCProxy(single.endpoints) as proxy, connected(api, proxy) as other:
        other.put(b"heavy", bytes(size))
        before = resident(proxy.process)
        with contextlib.closing(http2.Connection(proxy.endpoint)) as connection:
            connection.send_all(RANGE, [api.rpc.RangeRequest(key=b"heavy").SerializeToString()] * count)
            until(lambda: resident(proxy.process) > before + 4 * MIB)
            assert settled(lambda: resident(proxy.process)) < before + 64 * MIB
            assert other.get(b"heavy").count == 1


def test_a_stream_that_is_not_read_holds_up_no_other_and_loses_nothing(api, single):
    with GRPCProxy(single.endpoints) as proxy, connected(api, proxy) as client, connected(api, single.members[0]) as direct:
        events, _ = watch(api, client, b"flood", timeout=120)
        revisions = [direct.put(b"flood", bytes(MIB), timeout=30).header.revision for _ in range(32)]
        assert client.get(b"flood", timeout=30).count == 1
        until(lambda: "responses" in budgets.held(proxy.metrics()), what="memory for the stalled stream")
        seen: list[int] = []
        while len(seen) < len(revisions):
            seen += [event.kv.mod_revision for event in next(events).events]
        assert seen == revisions
        # The stream stays open, and keeps only its request and its wider window, which HTTP/2 cannot take back.
        until(lambda: budgets.held(proxy.metrics()).keys() <= {"requests", "windows"}, what="return of the proxy's memory")
        until(lambda: not budgets.held(single.members[0].metrics()), what="return of the member's memory")


@pytest.mark.extended
def test_requests_wait_at_the_client_while_the_member_hangs(api):
    with Cluster(("apus",)) as cluster, GRPCProxy(cluster.endpoints) as proxy, connected(api, proxy) as client:
        member, = cluster.members
        client.put(b"k", b"v")
        before = resident(proxy.process)
        member.signal(signal.SIGSTOP)
        puts = [client.kv.Put.future(api.rpc.PutRequest(key=b"k", value=bytes(MIB)), timeout=120) for _ in range(100)]
        padded = api.rpc.LeaseKeepAliveRequest(ID=1).SerializeToString() + b"\xa2\x06\x80\x80\x20" + bytes(1 << 19)
        renewals = client.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")(iter([padded] * 200), timeout=120)
        until(lambda: resident(proxy.process) > before + 8 * MIB)
        assert settled(lambda: resident(proxy.process)) < before + 80 * MIB
        member.signal(signal.SIGCONT)
        assert all(put.result().header.revision for put in puts) and len(list(renewals)) == 200


def test_the_death_of_the_leader_fails_only_the_writes_that_it_has(api):
    with Cluster() as cluster, GRPCProxy(cluster.endpoints) as proxy, contextlib.ExitStack() as stack:
        leader = cluster.leader()
        at_leader, elsewhere = (client_at(api, stack, proxy, id_of(member)) for member in (leader, cluster.followers()[0]))
        events, _ = watch(api, at_leader, b"k")
        leader.signal(signal.SIGSTOP)
        put = api.rpc.PutRequest(key=b"k")
        read = at_leader.kv.Range.future(api.rpc.RangeRequest(key=b"k"), timeout=30)
        lost, kept = at_leader.kv.Put.future(put, timeout=30), elsewhere.kv.Put.future(put, timeout=30)
        until(lambda: re.search(r'started_total{grpc_method="Put".*} 2\n', get(proxy.port, "/proxy/metrics")[1]), interval=0.005)
        leader.kill()
        assert read.result().header.revision and kept.result().header.revision == 2
        # Its outcome is unknown, so it is not sent again.
        assert code_of(lost.result) == grpc.StatusCode.UNAVAILABLE
        assert at_leader.put(b"k", b"v", timeout=30).header.revision == 3
        assert next(events).events[0].kv.mod_revision == 2


@pytest.mark.extended
def test_calls_leave_a_member_that_hangs(api):
    with Cluster() as cluster, GRPCProxy(cluster.endpoints) as proxy, contextlib.ExitStack() as stack:
        member = cluster.followers()[0]
        client = client_at(api, stack, proxy, id_of(member))
        events, _ = watch(api, client, b"k")
        member.signal(signal.SIGSTOP)
        # The proxy takes the members in turn, so one of these new clients is given the one that hangs.
        for newcomer in [stack.enter_context(connected(api, proxy)) for _ in range(3)]:
            newcomer.get(b"k", timeout=4)
        client.get(b"k", timeout=10)
        client.put(b"k", b"v")
        assert next(events).events[0].kv.value == b"v"


def grant(api, client):
    return api.grpc.LeaseStub(client.channel).LeaseGrant(api.rpc.LeaseGrantRequest(TTL=600), timeout=10).ID


def contenders(api, client, name):
    """The leases in the queue of a lock or an election, the holder first."""
    request = api.rpc.RangeRequest(key=name + b"/", range_end=name + b"0", sort_target="CREATE", sort_order="ASCEND")
    return [kv.lease for kv in client.kv.Range(request, timeout=10).kvs]


def test_calls_without_a_deadline_end_at_a_member_that_hangs(api):
    with Cluster() as cluster, GRPCProxy(cluster.endpoints) as proxy, contextlib.ExitStack() as stack:
        member = cluster.followers()[0]
        client = client_at(api, stack, proxy, id_of(member))
        locks, elections = api.lock_grpc.LockStub(client.channel), api.election_grpc.ElectionStub(client.channel)
        holder, waiter = grant(api, client), grant(api, client)
        held = locks.Lock(api.lock.LockRequest(name=b"lock", lease=holder), timeout=10)
        elections.Campaign(api.election.CampaignRequest(name=b"election", lease=holder), timeout=10)
        # Observers are moved like watches, so they do not wait for their deadline.
        observed, vacant = (elections.Observe(api.election.LeaderRequest(name=name), timeout=30) for name in (b"election", b"vacant"))
        assert next(observed).kv.lease == holder
        request = api.lock.LockRequest(name=b"lock", lease=waiter)
        stuck = [locks.Lock.future(request), elections.Campaign.future(api.election.CampaignRequest(name=b"election", lease=waiter))]
        until(lambda: contenders(api, client, b"lock") == contenders(api, client, b"election") == [holder, waiter])

        member.signal(signal.SIGSTOP)
        stuck.append(client.kv.Put.future(api.rpc.PutRequest(key=b"abandoned")))
        patient = client.kv.Put.future(api.rpc.PutRequest(key=b"patient"), timeout=60)
        assert code_of(next, observed) == code_of(next, vacant) == grpc.StatusCode.UNAVAILABLE
        assert [code_of(call.result, 30) for call in stuck] == [grpc.StatusCode.UNAVAILABLE] * 3
        locks.Unlock(api.lock.UnlockRequest(key=held.key), timeout=10)
        locks.Lock(request, timeout=10)

        # The member cleans up after both calls, and must spare the key that now holds the lock.
        member.signal(signal.SIGCONT)
        assert patient.result().header.revision
        until(lambda: contenders(api, client, b"election") == [holder])
        assert settled(lambda: contenders(api, client, b"lock")) == [waiter]
        assert client.get(b"abandoned").count == 0


@pytest.mark.extended
def test_a_lock_call_stays_at_an_etcd_that_hangs(api):
    """After a cancellation, etcd would delete the key even if a repeated call held the lock."""
    with Cluster(("etcd35",) * 3) as cluster, GRPCProxy(cluster.endpoints) as proxy, contextlib.ExitStack() as stack:
        member = cluster.followers()[0]
        client = client_at(api, stack, proxy, id_of(member))
        locks = api.lock_grpc.LockStub(client.channel)
        held = locks.Lock(api.lock.LockRequest(name=b"lock", lease=grant(api, client)), timeout=10)
        waiting = locks.Lock.future(api.lock.LockRequest(name=b"lock", lease=grant(api, client)))
        until(lambda: watchers(member) == 1)
        member.signal(signal.SIGSTOP)
        with pytest.raises(grpc.FutureTimeoutError):
            waiting.result(10)
        member.signal(signal.SIGCONT)
        locks.Unlock(api.lock.UnlockRequest(key=held.key), timeout=10)
        assert waiting.result(30).key


@pytest.mark.extended
def test_a_download_ends_only_when_it_waits_for_a_member_that_hangs(api):
    with Cluster() as cluster, GRPCProxy(cluster.endpoints) as proxy, connected(api, proxy) as client:
        for number in range(8):
            client.put(b"k%d" % number, bytes(MIB), timeout=30)
        request = api.rpc.RangeRequest(key=b"k", range_end=b"l").SerializeToString()
        with contextlib.closing(http2.SlowCall(proxy.endpoint, RANGE, request)) as call:
            sender = max(cluster.members, key=lambda member: member.metric("etcd_network_client_grpc_sent_bytes_total"))
            sender.signal(signal.SIGSTOP)
            time.sleep(10)
            assert "apus_grpc_proxy_client_connections 2\n" in get(proxy.port, "/proxy/metrics")[1]
            call.socket.sendall(b"".join(http2.frame(http2.WINDOW, 0, stream, (1 << 30).to_bytes(4, "big")) for stream in (0, 1)))
            assert len(call.input.read()) < 7 * MIB


@pytest.mark.extended
@pytest.mark.parametrize("failure", [signal.SIGKILL, signal.SIGSTOP], ids=["dies", "hangs"])
def test_a_member_that_fails_within_a_response_ends_the_connection(api, failure):
    """The budget has no room for a complete event."""
    with Cluster() as cluster, GRPCProxy(cluster.endpoints, "--memory-budget=8MiB") as proxy, connected(api, proxy) as client:
        for number in range(8):
            client.put(b"k%d" % number, bytes(MIB), timeout=30)
        request = api.rpc.WatchRequest(create_request={"key": b"k", "range_end": b"l", "start_revision": 1}).SerializeToString()
        with contextlib.closing(http2.SlowCall(proxy.endpoint, b"/etcdserverpb.Watch/Watch", request)) as call:
            settled(lambda: sum(member.metric("etcd_network_client_grpc_sent_bytes_total") for member in cluster.members) // MIB)
            sender = max(cluster.members, key=lambda member: member.metric("etcd_network_client_grpc_sent_bytes_total"))
            sender.kill() if failure == signal.SIGKILL else sender.signal(failure)
            call.socket.settimeout(90)
            frames = http2.take_frames(bytearray(call.input.read()))
            assert http2.HEADERS not in [kind for kind, *_ in frames]


@pytest.mark.extended
def test_a_rolling_restart_fails_no_write():
    with Cluster() as cluster, GRPCProxy(cluster.endpoints) as proxy, Writer(cluster, [proxy.endpoint], timeout=30) as writer:
        for member in cluster.members * 2:
            writer.wait_for(20)
            member.stop()
            member.start().wait_ready()
        writer.expect_kept()
        assert len(writer.acknowledged) == writer.steps[0]


@pytest.mark.extended
def test_the_endpoints_follow_the_member_list(api):
    with (Cluster() as cluster, GRPCProxy(cluster.endpoints[:1], "--endpoints-auto-sync-interval=200ms") as proxy,
          connected(api, proxy) as client):
        client.put(b"k", b"v")
        proxy.wait_log("endpoints changed")
        cluster.members[0].kill()
        assert client.get(b"k", timeout=20).count == 1
