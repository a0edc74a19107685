"""Connections that end, half or whole, and what is said to whom about it."""

import contextlib
import json
import signal
import socket
import subprocess
import threading
import urllib.error
import urllib.request

import grpc
import pytest
from kit import ROOT, Cluster, http2, open_channel, until


def post(path, body):
    return f"POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


HEALTH = b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n"


@pytest.mark.parametrize(("request_bytes", "answers"), [
    (HEALTH, [b'"health":"true"']), (3 * HEALTH, 3 * [b'"health":"true"']),
    (post("/v3/kv/put", '{"key":"a2V5","value":"dg=="}'), [b'"revision"']),
    (post("/v3/kv/range", '{"key":"a2V5"}') + b"GET /ver", [b'"revision"']),
    (post("/v3/watch", '{"create_request":{"key":"a2V5"}}'), []), (b"GET /hea", []), (b"", []),
])
def test_a_client_that_ends_its_half_is_answered(apus, request_bytes, answers):
    for member in apus.members:
        with socket.create_connection(("127.0.0.1", member.client_port), 5) as client:
            client.sendall(request_bytes)
            client.shutdown(socket.SHUT_WR)
            received = b""
            while part := client.recv(65536):
                received += part
        assert received.count(b" 200 OK\r\n") >= len(answers)
        for answer in answers:
            assert answer in received
            received = received.replace(answer, b"", 1)


def test_the_hash_is_for_members_of_the_cluster(apus):
    """A member of another cluster that had this address would take its own data for damaged."""
    member = apus.members[0]

    def ask(headers):
        request = urllib.request.Request(
            f"{member.peer_url}/members/hashkv", b'{"revision":0}', headers, method="GET")
        try:
            with urllib.request.urlopen(request, timeout=5) as answer:
                return answer.status, answer.read(), answer.headers["X-Etcd-Cluster-ID"]
        except urllib.error.HTTPError as error:
            return error.code, error.read(), error.headers["X-Etcd-Cluster-ID"]

    status, body, cluster = ask({})
    assert status == 200 and b'"hash":' in body
    assert ask({"X-Etcd-Cluster-ID": cluster})[0] == 200
    assert ask({"X-Etcd-Cluster-ID": "abcd"}) == (412, b"cluster ID mismatch\n", cluster)


def test_a_removed_member_of_etcd_learns_of_it():
    """It was cut off when it was removed, and nobody but its former peers can tell it."""
    with Cluster(("apus", "apus", "etcd35")) as cluster:
        *others, removed = cluster.members
        number = f"{removed.status()['header']['member_id']:x}"
        removed.signal(signal.SIGSTOP)
        for member in others:
            member.kill()
        for member in others:
            member.start()
        for member in others:
            member.wait_ready()
        endpoints = [member.endpoint for member in others]
        until(lambda: cluster.ctl("member", "remove", number, endpoints=endpoints).returncode == 0, 60, "removal", interval=0.5)
        removed.signal(signal.SIGCONT)
        assert removed.process.wait(15) == 0
        assert "the member has been permanently removed from the cluster" in removed.log_text()


def test_calls_to_a_member_that_stops_go_elsewhere(api):
    """It asks its clients to go first, and answers what was on its way."""
    with Cluster(("apus",) * 3) as cluster:
        stopping, other = cluster.followers()
        failures, done, is_over = [], [0], threading.Event()

        def work():
            target = f"ipv4:{stopping.endpoint},{other.endpoint}"
            with open_channel(target) as channel:
                kv = api.grpc.KVStub(channel)
                while not is_over.is_set():
                    try:
                        kv.Put(api.rpc.PutRequest(key=b"k", value=b"v"), timeout=10, wait_for_ready=True)
                        done[0] += 1
                    except grpc.RpcError as error:
                        failures.append(error.details())

        workers = [threading.Thread(target=work) for _ in range(12)]
        for worker in workers:
            worker.start()
        try:
            until(lambda: done[0] >= 200, 30, "writes")
            assert stopping.stop() == -signal.SIGTERM
            before = done[0]
            until(lambda: done[0] >= before + 200, 30, "writes after the stop")
        finally:
            is_over.set()
        for worker in workers:
            worker.join()
        assert failures == []


def test_a_promoted_learner_serves_at_once(api):
    """Whoever has the answer to the promotion may turn to the new voter; before, it refuses."""
    with Cluster(("apus",)) as cluster:
        learner = cluster.add("apus", "learner", learner=True)
        learner.wait_ready()
        number = learner.status()["header"]["member_id"]
        put = api.rpc.PutRequest(key=b"k", value=b"v")
        with open_channel(cluster.members[0].endpoint) as one, open_channel(learner.endpoint) as other:
            kv, members = api.grpc.KVStub(other), api.grpc.ClusterStub(one)
            with pytest.raises(grpc.RpcError, match="rpc not supported for learner"):
                kv.Put(put, timeout=5)

            def is_promoted():
                error = members.MemberPromote.future(api.rpc.MemberPromoteRequest(ID=number), timeout=5).exception()
                assert error is None or "in sync with leader" in error.details()
                return error is None

            until(is_promoted, 30, "promotion")
            assert kv.Put(put, timeout=5).header.revision == 2


@pytest.mark.extended
def test_frames_of_ended_streams_do_not_end_the_connection_with_a_newer_nghttp2():
    programs = subprocess.check_output([ROOT / "scripts" / "support" / "install-programs", "libnghttp2"], text=True).strip()
    library = (ROOT / programs).with_name("lib") / "libnghttp2.so.14"
    assert library.exists()
    cluster = Cluster(["apus"])
    cluster.members[0].environment["LD_PRELOAD"] = str(library)
    with cluster, contextlib.closing(http2.Connection(cluster.endpoints[0])) as connection:
        connection.call_all(b"/etcdserverpb.KV/Put", [b""])
        connection.socket.sendall(http2.frame(http2.DATA, 0, 1, b"late") * 3000)
        connection.call_all(b"/etcdserverpb.KV/Put", [b""])


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_a_large_json_response_that_is_ready_before_the_request_has_ended(kind):
    urls = [f"http://127.0.0.1:{port}" for port in range(30_000, 31_000)]
    with (Cluster([kind], flags=["--advertise-client-urls", ",".join(urls)]) as cluster,
          urllib.request.urlopen(f"{cluster.members[0].client_url}/v3/cluster/member/list", b"{}", timeout=30) as response):
        assert json.load(response)["members"][0]["clientURLs"] == urls
