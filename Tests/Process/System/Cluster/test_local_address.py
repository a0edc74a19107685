"""The feature gate SetMemberLocalAddr, in a network namespace that has only a loopback device."""

import sys

import pytest
from kit import PROGRAMS, crashes, example_hosts

# Stands for the other member, and prints the source addresses of the first connections.
PEER = """
import socket
server = socket.create_server(("127.0.0.1", 2381))
sources = set()
for _ in range(6):
    connection, (source, _) = server.accept()
    connection.close()
    sources.add(source)
print("sources:", *sources, ".")
"""


@pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")
@pytest.mark.parametrize("gate, source", [("true", "192.0.2.7"), ("false", "127.0.0.1")])
def test_peer_connections_leave_from_the_advertised_address(tmp_path, gate, source):
    shell = example_hosts.Shell(tmp_path / "log", {"PEER": PEER})
    try:
        output = shell.run(f"""
            ip link set lo up
            ip address add 192.0.2.7/32 dev lo
            {PROGRAMS["apus"]} --name a --data-dir {tmp_path}/data --feature-gates=SetMemberLocalAddr={gate} \\
              --initial-advertise-peer-urls http://192.0.2.7:2380 --initial-cluster a=http://192.0.2.7:2380,b=http://127.0.0.1:2381 &
            {sys.executable} -c "$PEER"
            """)
    finally:
        shell.close()
    crashes.check("apus", (tmp_path / "log").read_text())
    assert f"sources: {source} ." in output
