"""A member whose clients want more file descriptors than it may open."""

import contextlib
import http.client
import os
import socket
import ssl
import time

from kit import Cluster, until
from kit.certificates import Authority

LIMIT = 300
CONNECTIONS_MAX = LIMIT - 150
WATCH = b'{"create_request":{"key":"dw=="}}'


def limited(**settings):
    cluster = Cluster(("apus",), **settings)
    cluster.prefix = ["prlimit", f"--nofile={LIMIT}"]
    # Each further thread has descriptors of its own, and closes only its own connections.
    cluster.members[0].environment["ETCD_IO_THREADS"] = "1"
    return cluster


def is_served(connection):
    connection.request("GET", "/version")
    answer = connection.getresponse()
    answer.read()
    return answer.status == 200


def test_connections_and_handshakes_leave_descriptors_for_files(tmp_path):
    authority = Authority(tmp_path)
    authority.sign("server")
    context = ssl.create_default_context(cafile=authority.root)
    flags = [*authority.server_flags("server"), *authority.server_flags("server", prefix="peer-")]
    with limited(client_scheme="https", peer_scheme="https", flags=flags) as cluster, contextlib.ExitStack() as stack:
        member = cluster.members[0]

        def connect(port):
            return stack.enter_context(socket.create_connection(("127.0.0.1", port), timeout=20))

        earlier = http.client.HTTPSConnection("127.0.0.1", member.client_port, context=context, timeout=20)
        assert is_served(earlier)
        for _ in range(CONNECTIONS_MAX - 1):
            watcher = stack.enter_context(context.wrap_socket(connect(member.client_port), server_hostname="127.0.0.1"))
            watcher.sendall(b"POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s" % (len(WATCH), WATCH))
            assert is_served(earlier)
        # Sockets that never begin their handshake. Each port may keep a quarter of the limit.
        for port in (member.client_port, member.peer_port):
            for _ in range(LIMIT // 4):
                connect(port)
            assert is_served(earlier)
        until(lambda: len(os.listdir(f"/proc/{member.process.pid}/fd")) > LIMIT - 60)
        # A defragmentation opens new files.
        earlier.request("POST", "/v3/maintenance/defragment", "{}")
        assert earlier.getresponse().status == 200
        assert len(os.listdir(f"/proc/{member.process.pid}/fd")) < LIMIT - 40


def test_the_idlest_connection_is_closed_and_not_the_oldest():
    with limited() as cluster, contextlib.ExitStack() as stack:
        member = cluster.members[0]

        def connect():
            return stack.enter_context(socket.create_connection(("127.0.0.1", member.client_port), timeout=20))

        oldest = http.client.HTTPConnection("127.0.0.1", member.client_port, timeout=20)
        assert is_served(oldest)
        idlest, *_ = [connect() for _ in range(CONNECTIONS_MAX - 1)]
        # A connection counts as idle after 5 s.
        deadline = time.monotonic() + 6
        while time.monotonic() < deadline:
            assert is_served(oldest)
            time.sleep(0.2)
        connect()
        assert idlest.recv(1) == b""
        assert is_served(oldest)
