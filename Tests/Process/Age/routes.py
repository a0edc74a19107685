"""One round of all HTTP routes, and of calls and connections that fail or are abandoned."""

import contextlib
import http.client
import json
import re
import socket
import ssl
import struct

from kit import http2
from kit.boundaries import methods, source

from .calls import TIMEOUT

# From the member's own tables, so that a new method or route cannot be left out.
RPCS = [f"/{service}/{method}" for _, service, method in methods()]
GATEWAY = ["apus/usage", "apus/events", *(("lease/" if prefix else "") + path
                           for prefix, path in re.findall(r'route\(\s*(prefix \+ )?"([\w/]+)"', source("**/JSONRoute.swift")))]
PAGES = sorted({*re.findall(r'"(/[a-z][\w/]*)"', source("**/HTTPRouter.swift", "Server/WebAPI/Pages/*.swift", "Server/**/RelayedCall.swift")),
                *(f"/debug/pprof/{name}" for name in ("heap", "heap?debug=1", "goroutine", "block", "threadcreate")), "/ui/app.js"})
VIEWS = ("space", "largest", "load", "clients", "writes", "quotas", "slow")
WATCH = b'{"create_request": {"key": "YQ=="}}'


def request(connection, path, body=None, **headers):
    connection.request("GET" if body is None else "POST", path, body, {"Content-Type": "application/json"} | headers)
    response = connection.getresponse()
    return response.status, response.read()


def connect(cluster, port, scheme="https"):
    if scheme == "http":
        return contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT))
    return contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, context=cluster.tls, timeout=TIMEOUT))


def pages(cluster, member, token, peer):
    with connect(cluster, member.client_port) as connection:
        for path in PAGES:
            request(connection, path)
        # Without a token, none of these changes anything.
        for path in GATEWAY:
            request(connection, f"/v3/{path}", "{" if "watch" in path or "observe" in path else "{}")
        figures = {"time": 1, "window": 1, "members": [{"id": "1", "status": {}, "metrics": "apus_store_damaged 0"}]}
        request(connection, "/ui/judgement", json.dumps(figures))
        for path, body in [("judgement", figures), ("v3/kv/range", {"key": "AA==", "range_end": "AA=="}),
                           ("v3/kv/put", {"key": "YQ=="}), *(("v3/apus/usage", {"view": view}) for view in VIEWS),
                           *((f"members/{peer:x}/{path}", {}) for path in ("metrics", "v3/maintenance/status"))]:
            status, text = request(connection, f"/ui/{path}", json.dumps(body), Authorization=token)
            assert status == 200, (path, text)
    with connect(cluster, member.peer_port, cluster.peer_scheme) as connection:
        for path in ("/version", "/members", "/raft/probing", "/downgrade/enabled", "/raft/stream/message/1", "/unknown"):
            request(connection, path)


def abandoned_calls(cluster, member, token):
    """Each RPC is refused, is malformed, is cancelled before and after its request, and is left open."""
    context = cluster.tls_for_http2
    with context.wrap_socket(socket.create_connection(("127.0.0.1", member.client_port), TIMEOUT), server_hostname="localhost") as link:
        streams, output = iter(range(1, 10_000, 2)), http2.hello()
        login = http2.literal(b"token", token.encode())
        for path in (each.encode() for each in [*RPCS, "/unknown/Method"]):
            output += http2.request(next(streams), path, b"", login if b"apuspb" in path else b"")
            output += http2.request(next(streams), path, b"\xff")
            early, late, unfinished = (next(streams) for _ in range(3))
            output += http2.frame(http2.HEADERS, http2.END_HEADERS, early, http2.head(path)) + cancel(early)
            is_harmless = re.search(rb"/(Put|Range|Txn|Hash|Snapshot|Report)", path)
            output += http2.request(late, path, b"\n\1a" if b".KV/" in path else b"", login if is_harmless else b"") + cancel(late)
            output += http2.frame(http2.HEADERS, http2.END_HEADERS, unfinished, http2.head(path))
        link.sendall(output + http2.frame(http2.PING, 0, 0, b"the last"))
        received = b""
        while b"the last" not in received:
            more = link.recv(1 << 16)
            assert more, "the member has not read all calls"
            received += more


def cancel(stream):
    return http2.frame(http2.RESET, 0, stream, struct.pack(">I", 8))


def abandoned_connections(cluster, member, token):
    head = f"/v3/watch HTTP/1.1\r\nHost: localhost\r\nAuthorization: {token}\r\n".encode()
    upgrade = b"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: " + b"A" * 22 + b"==\r\n\r\n"
    for text, is_answered in [(b"POST " + head + b"Content-Length: %d\r\n\r\n" % len(WATCH) + WATCH, True),
                              (b"GET " + head + upgrade + bytes([0x81, 0x80 | len(WATCH), 0, 0, 0, 0]) + WATCH, True),
                              (b"POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99\r\n\r\n{", False),
                              (b"GET /debug/pprof/profile HTTP/1.1\r\nHost: localhost\r\n\r\n", False),
                              (b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n", False), (b"nonsense\r\n\r\n", False)]:
        with connect(cluster, member.client_port) as connection:
            connection.send(text)
            assert not is_answered or connection.sock.recv(100).startswith((b"HTTP/1.1 200", b"HTTP/1.1 101"))
    for port in [member.client_port, member.peer_port] if cluster.peer_scheme == "https" else [member.client_port]:
        with socket.create_connection(("127.0.0.1", port), TIMEOUT) as link:
            link.sendall(b"\x16\3\1")
        with socket.create_connection(("127.0.0.1", port), TIMEOUT) as link, contextlib.suppress(ssl.SSLCertVerificationError):
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_socket(link, server_hostname="localhost")


def everything(cluster, calls):
    """One round of all that clients do."""
    member, token = cluster.members[0], calls.round()
    pages(cluster, member, token, calls.ids[1])
    abandoned_calls(cluster, member, token)
    abandoned_connections(cluster, member, token)
