"""`apus gateway start`, in front of members and of small TCP servers."""

import contextlib
import os
import signal
import socket
import socketserver
import subprocess
import threading

import pytest
from kit import PROGRAMS, Cluster, free_ports, name_server, until
from kit.certificates import Authority
from kit.tcp_gateway import Gateway


@contextlib.contextmanager
def echo_server(port, greeting):
    """Sends one byte, and then everything that it receives."""
    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with contextlib.suppress(OSError):
                self.request.sendall(greeting)
                while data := self.request.recv(65536):
                    self.request.sendall(data)

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address = daemon_threads = True

    with Server(("127.0.0.1", port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield
        finally:
            server.shutdown()


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_clients_are_spread_over_the_endpoints_that_run(kind, tmp_path):
    a, dead, b = free_ports(3)
    endpoints = f"--endpoints=127.0.0.1:{a},127.0.0.1:{dead},http://127.0.0.1:{b}"
    with echo_server(a, b"a"), echo_server(b, b"b"), Gateway(tmp_path, endpoints, "--retry-delay=100ms", kind=kind) as gateway:
        assert {gateway.greeting() for _ in range(6)} == {b"a", b"b"}
        with echo_server(dead, b"c"):
            until(lambda: gateway.greeting() == b"c", 30)


def test_a_returning_endpoint_is_used_before_the_retry_delay(tmp_path):
    port, = free_ports(1)
    with Gateway(tmp_path, f"--endpoints=127.0.0.1:{port}", "--retry-delay=1h") as gateway:
        assert gateway.greeting() == b""
        with echo_server(port, b"a"):
            assert gateway.greeting() == b"a"
        gateway.process.terminate()
        assert gateway.process.wait(30) == 0


def test_a_client_that_does_not_read_is_slowed_down_and_loses_nothing(tmp_path):
    port, = free_ports(1)
    block = os.urandom(1 << 16)
    with echo_server(port, b"a"), Gateway(tmp_path, f"--endpoints=127.0.0.1:{port}") as gateway, gateway.connect() as client:
        sent = bytearray()
        client.settimeout(0.5)
        with contextlib.suppress(TimeoutError):
            while True:
                sent += block[:client.send(block)]
                assert len(sent) < 256 << 20, "the gateway buffers without a limit"
        client.settimeout(30)
        client.shutdown(socket.SHUT_WR)
        assert client.makefile("rb").read() == b"a" + sent


def test_tls_passes_through_and_a_hanging_member_is_avoided(tmp_path):
    authority = Authority(tmp_path)
    authority.sign("server")
    with Cluster(("apus",), flags=authority.server_flags("server"), client_scheme="https", ctl_flags=authority.ctl_flags()) as cluster:
        member, = cluster.members
        with Gateway(tmp_path, f"--endpoints={member.client_url}", "--retry-delay=100ms") as gateway:
            cluster.ctl("put", "key", "value", endpoints=[gateway.endpoint], check=True)
            member.signal(signal.SIGSTOP)
            os.waitpid(member.process.pid, os.WUNTRACED)
            with gateway.connect() as client:
                client.sendall(b"x")
                gateway.wait_log("accepts connections but does not answer")
            # This waits for a retry, in which the kernel accepts the connection.
            assert gateway.greeting() == b""
            member.signal(signal.SIGCONT)
            until(lambda: cluster.ctl("get", "key", endpoints=[gateway.endpoint]).stdout == "key\nvalue\n", 60)


@pytest.mark.extended
@pytest.mark.skipif(not name_server.is_possible(), reason="needs port 53 and the right to mount")
@pytest.mark.parametrize("flags, greetings", [([], {b"s"}), (["--insecure-discovery"], {b"s", b"p"})])
def test_endpoints_are_discovered_by_dns(tmp_path, flags, greetings):
    secure, plain = free_ports(2)
    services = {"_etcd-client-ssl._tcp.apus.test": [("m.apus.test", secure)], "_etcd-client._tcp.apus.test": [("m.apus.test", plain)]}
    with (name_server.NameServer(tmp_path, {"m.apus.test": "127.0.0.1"}, services) as names,
          echo_server(secure, b"s"), echo_server(plain, b"p"),
          Gateway(tmp_path, "--discovery-srv=apus.test", *flags, prefix=names.prefix()) as gateway):
        assert {gateway.greeting() for _ in range(4)} == greetings


@pytest.mark.parametrize("flag, message", [
    ("--endpoints=127.0.0.1:23790", "should not resolve to the gateway listen addr"),
    ("--endpoints=127.0.0.1:99999", "expected HOST:PORT"),
    ("--listen-addr=127.0.0.1", "expected HOST:PORT"),
    ("--retry-delay=-1s", "must not be negative"),
    ("--no-such-flag", "unknown flag"),
])
def test_wrong_flags_are_refused(flag, message):
    command = [PROGRAMS["apus"], "gateway", "start", "--endpoints=127.0.0.1:1", flag]
    done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 1 and message in done.stderr, done.stderr
