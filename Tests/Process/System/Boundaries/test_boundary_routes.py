"""No path, query, header or body ends a member. The routers are `switch` statements, so the names are taken from
their source text. That finds too many, which does no harm."""

import contextlib
import json
import os
import re
import socket

import pytest
from google.protobuf.wrappers_pb2 import BytesValue, UInt64Value
from kit import Cluster, free_ports, http2
from kit.boundaries import (
    ADDRESSES,
    BREADTHS,
    FLOATS,
    INT64_MAX,
    INTEGERS,
    NUMBERS,
    QUICK,
    TEXTS,
    call,
    naming,
    populate,
    source,
)
from kit.client import get

CLIENT_CODE = source("Server/ClientAPI/**/*.swift", "Server/WebAPI/**/*.swift", "Support/HTTP*/**/*.swift")
PEER_CODE = source(*(f"Server/{module}/**/*.swift" for module in
                     ("PeerTransport", "Member", "Integrity", "Autopilot", "Backup/Archiver", "ClientAPI/Lease")))
VALUES = list(dict.fromkeys(["99999999H", *NUMBERS[:2], "f" * 16, *TEXTS, *NUMBERS[:6], f"{INT64_MAX}H", "0n", "gzip;q=1e999", f"a.{2**64 - 1}",
                             "Bearer ", "Basic Og==", "..", *ADDRESSES[1:3]]))


def paths(code):
    return sorted(set(re.findall(r'"(/[a-z][\w/]*)"', code)))


def header_names(code):
    read = re.findall(r'(?:first|all|contains|equals|hasToken|HTTPField)\(\s*"(:?[A-Za-z][\w-]+)"|"((?i:x|sec|grpc)-[\w-]+)"', code)
    return sorted({"".join(name).lower() for name in read} | {"connection", "upgrade"})


def send(member, port, method, target, headers=None, body=b""):
    """Waits for the beginning of the response, unless the route rightly waits for more."""
    fields = {"host": "localhost", "content-type": "application/json", "content-length": len(body)} | (headers or {})
    head = f"{method} {target} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in fields.items())
    with naming(member, (head, body)), socket.create_connection(("127.0.0.1", port), timeout=30) as connection, \
            contextlib.suppress(TimeoutError, ConnectionError):
        connection.sendall(os.fsencode(head) + b"\r\n" + body)
        connection.settimeout(0.2)
        connection.recv(100)


@pytest.fixture
def member(tmp_path):
    """With the largest request limit, no declared length is refused before it is used."""
    metrics_port, = free_ports(1)
    with Cluster(("apus",), [*QUICK, "--enable-pprof", "--log-level=debug", f"--max-request-bytes={2**62 - 2**20}",
                             f"--backup-to=file://{tmp_path}", f"--listen-metrics-urls=http://127.0.0.1:{metrics_port}"]) as cluster:
        member = cluster.members[0]
        member.metrics_port = metrics_port
        populate(member)
        yield member
        with naming(member, "the end"):
            assert get(member.client_port, "/readyz")[0] == 200
            member.metrics()


def test_client_paths_and_queries(member):
    queries = set(re.findall(r'(?:queryValues\(of: |hasQuery\()"(\w+)"', CLIENT_CODE))
    profiles = re.findall(r'"([a-z]+)"', source("**/ProfilePages.swift"))
    routes = [*paths(CLIENT_CODE), "/ui/judgement", "/ui/members/", "/ui/v3/", *(f"/debug/pprof/{name}" for name in profiles)]
    assert "exclude" in queries and {"/health", "/readyz", "/ui/", "/v3/"} < set(routes)
    for path in routes:
        for method in ("GET", "HEAD", "POST", "PUT", "OPTIONS", "CONNECT"):
            for port in (member.client_port, member.metrics_port):
                send(member, port, method, path)
        for value in TEXTS[:7]:
            for rest in (value, f"/{value}", f"{value}/metrics", "?" + "&".join(f"{name}={value}" for name in queries)):
                send(member, member.client_port, "GET", path + rest)


def test_gateway_bodies(member):
    """test_boundary_calls.py has the values that fit their fields."""
    for value in [*NUMBERS, *FLOATS, "1e999", "1e19", "-0", "1e-" + "9" * 30, "9" * 400, "null", "[" * 50_000, '{"a":' * 50_000]:
        for path, field in [("kv/range", "limit"), ("kv/range", "sort_order"), ("kv/range", "key"), ("kv/range", "unknown"),
                            ("maintenance/alarm", "memberID"), ("apus/usage", "limit")]:
            for text in (value, f'"{value}"'):
                send(member, member.client_port, "POST", f"/v3/{path}", body=f'{{"{field}":{text}}}'.encode())
    for size in INTEGERS:
        with naming(member, size), socket.create_connection(("127.0.0.1", member.client_port)) as connection:
            connection.sendall(b"POST /v3/kv/put HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n%x\r\n{" % size)


@pytest.mark.parametrize("path, body", [("kv/range", '{"key":"YQ==","sort_order":%d}'),
                                        ("kv/txn", '{"success":[{"request_txn":{"compare":[{"key":"YQ==","result":%d}]}}]}'),
                                        ("watch", '{"create_request":{"key":"YQ==","filters":[0,%d]}}')])
def test_an_enum_beyond_32_bits_is_refused(member, path, body):
    """Encoding such a number would write beyond a buffer, which crashes a member only now and then."""
    for number in (2**31, 2**32, 2**62, -2**31 - 1, -2**63):
        status, text, _ = get(member.client_port, f"/v3/{path}", "POST", body=body % number)
        assert status >= 400 and "numberRange" in text, (number, text)


def send_over_http2(member, fields, body):
    def string(text):  # RFC 7541, 5.2. The rest of a long length is written as in protobuf.
        data = os.fsencode(text)
        return (bytes([len(data)]) if len(data) < 127 else b"\x7f" + UInt64Value(value=len(data) - 127).SerializeToString()[1:]) + data

    block = b"".join(b"\0" + string(name) + string(value) for name, value in fields.items())
    with naming(member, fields), contextlib.closing(http2.Connection(member.endpoint)) as connection, contextlib.suppress(OSError):
        connection.socket.sendall(http2.frame(http2.HEADERS, http2.END_HEADERS, 1, block)
                                  + http2.frame(http2.DATA, http2.END_STREAM, 1, body))
        next(kind for kind, *_ in connection.frames() if kind in (http2.HEADERS, http2.RESET))


@BREADTHS
def test_client_headers(member, is_full):
    names = header_names(CLIENT_CODE)
    assert {"grpc-timeout", "token", "origin", "content-length", ":authority"} < set(names)
    call(member, "auth/enable")
    login = {"authorization": call(member, "auth/authenticate", name="a", password="a")["token"]}
    upgrade = {"connection": "upgrade", "upgrade": "websocket", "sec-websocket-version": "13", "sec-websocket-key": "a" * 22 + "=="}
    rpc = {":method": "POST", ":scheme": "http", ":path": "/etcdserverpb.KV/Put", ":authority": "localhost",
           "content-type": "application/grpc"} | login
    for name in names:
        for value in VALUES[:None if is_full else 6]:
            send_over_http2(member, rpc | {name: value}, b"\0\0\0\0\3\n\1a")
            send(member, member.client_port, "POST", "/v3/kv/put", login | {name: value}, b'{"key":"YQ=="}')
            send(member, member.client_port, "GET", "/v3/watch", upgrade | {name: value})
    for value in VALUES[:None if is_full else 6]:
        others = {name: value for name in names if not re.match(":|content-length|transfer-|expect|upgrade|connection", name)}
        for path in ("/metrics", "/ui/", "/ui/judgement"):
            send(member, member.client_port, "GET", path, others)
    for length in (0, 2**31 - 1, 2**31, 2**32 - 1):
        send_over_http2(member, rpc, b"\0" + length.to_bytes(4, "big") + b"a")


@BREADTHS
def test_peer_routes(member, is_full):
    added = call(member, "cluster/member/add", peerURLs=["http://127.0.0.1:0"], isLearner=True)
    own, peer = (f"{int(number):x}" for number in (added["header"]["member_id"], added["member"]["ID"]))
    usual = {"x-etcd-cluster-id": f"{int(added['header']['cluster_id']):x}", "x-server-from": peer, "x-raft-to": own,
             "x-server-version": "3.7.0", "x-min-cluster-version": "3.0.0"}
    numbers = [number % 2**64 for number in INTEGERS[:5]]
    fields = [UInt64Value(value=number).SerializeToString() for number in numbers]
    keys = set(re.findall(r'\["(\w+)"\]', PEER_CODE)) | {"revision"}
    bodies = [*fields, *(BytesValue(value=field).SerializeToString() for field in fields),
              *(number.to_bytes(8, "big") * 2 for number in numbers),
              *(json.dumps(dict.fromkeys(keys, number)).encode() for number in INTEGERS[:6])]
    routes = [*paths(PEER_CODE), "/members/v3/maintenance/status", "/members/v3/maintenance/hashkv"]
    assert {"/raft/snapshot", "/members/hashkv", "/leases", "/repair/records"} < set(routes)
    for path in routes:
        target = path + peer if path.endswith("/") else path
        for method in ("GET", "POST"):
            for body in bodies[::1 if is_full else 3]:
                send(member, member.peer_port, method, target, usual, body)
            for value in TEXTS[:7]:
                send(member, member.peer_port, method, path + value, usual)
    for name in header_names(PEER_CODE):
        for value in VALUES[:None if is_full else 6]:
            for method, target in [("POST", "/raft"), ("POST", "/raft/snapshot"), ("GET", f"/raft/stream/message/{peer}"),
                                   ("GET", "/members/hashkv")]:
                send(member, member.peer_port, method, target, usual | {name: value})


@BREADTHS
def test_the_figures_of_the_checkup(member, is_full):
    read = set(re.findall(r'"((?:apus|etcd|process|grpc)_\w+)', source("Server/Diagnosis/*.swift")))
    series = [line.rpartition(" ")[0] for line in member.metrics().splitlines() if line.startswith(tuple(read))]
    series += [name for name in sorted(read) if not any(each.startswith(name) for each in series)]
    status = call(member, "maintenance/status")
    ordinary = {"id": status["header"]["member_id"], "name": "m", "status": status, "answerTime": 1, "sent": 1, "received": 2,
                "date": "Thu, 01 Jan 1970 00:00:01 GMT"}

    def judge(case, text):
        with naming(member, case):
            return get(member.client_port, "/ui/judgement", "POST", {"content-type": "application/json"}, text)[0]

    def figures(metrics):
        return json.dumps({"time": 2, "window": 1, "space": space, "members": [ordinary | metrics, ordinary | {"id": "2"}]})

    def page(names, value):
        return "".join(f"{each} {value if each.startswith(names) else 1}\n" for each in series)

    space = call(member, "apus/usage", view="space")
    assert len(read) > 20
    for names in [tuple(read), *(read if is_full else [])]:
        for value in ("0", "1e308", "-1e308", "NaN", str(INT64_MAX)):
            assert judge((names, value), figures({"metrics": page(names, value), "earlier": page((), 1)})) == 200
    text = figures({"metrics": "PAGE"})
    for number in re.finditer(r"\d+", text):
        for value in [*NUMBERS[:4], "1e308", "1e-320"]:
            changed = text[:number.start()] + value + text[number.end():]
            assert judge(changed, changed.replace('"PAGE"', json.dumps(page((), 1) if is_full else ""))) in (200, 400)
