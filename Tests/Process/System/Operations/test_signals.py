"""A member, the gRPC proxy and the gateway survive the signals that etcd's survive."""

import contextlib
import signal

import pytest
from kit import Cluster
from kit.client import Client
from kit.grpc_proxy import GRPCProxy
from kit.tcp_gateway import Gateway

NAMES = ["USR1", "USR2", "PIPE", "ALRM", "CHLD", "CONT", "URG", "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR"]
# All others end or pause etcd 3.5, and so does SIGRTMIN itself.
HARMLESS = [*(signal.Signals[f"SIG{name}"] for name in NAMES), *range(signal.SIGRTMIN + 1, signal.SIGRTMAX + 1)]
SERVERS = {
    "member": lambda cluster, _: contextlib.nullcontext(cluster.members[0]),
    "grpc-proxy": lambda cluster, kind: GRPCProxy(cluster.endpoints, kind=kind),
    "gateway": lambda cluster, kind: Gateway(cluster.folder, f"--endpoints={cluster.endpoints[0]}", kind=kind),
}


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
@pytest.mark.parametrize("role", SERVERS)
def test_it_serves_after_each_harmless_signal(api, role, kind):
    with Cluster((kind,)) as cluster, SERVERS[role](cluster, kind) as server:
        client = Client(api, server.endpoint)
        with client.channel:
            client.put(b"key", b"before", timeout=30)
            for number in HARMLESS:
                print(f"sending signal {number}")
                server.process.send_signal(number)
                client.put(b"key", b"after", timeout=30)
        server.process.terminate()
        assert server.process.wait(30) in (0, -signal.SIGTERM)
