"""From plain to TLS on a running cluster, client and peer ports, as docs/operate/enable-tls.md describes it, under writes."""

import pathlib
import socket

import grpc
from kit import Cluster, Writer, free_ports
from kit.certificates import Authority


def restart_all(cluster):
    """One after the other, the leader last."""
    leader = cluster.leader()
    for member in [m for m in cluster.members if m is not leader] + [leader]:
        member.stop()
        member.start().wait_ready()


def is_open(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def test_plain_to_tls_without_an_outage(api, tmp_path):
    authority = Authority(tmp_path / "pki")
    authority.sign("server")
    authority.sign("alice")
    tls = [*authority.server_flags("server"), "--trusted-ca-file", authority.root, "--client-cert-auth",
           *authority.server_flags("server", prefix="peer-"), "--peer-trusted-ca-file", authority.root,
           "--peer-client-cert-auth"]
    certificate, key = authority.pair("alice")
    credentials = grpc.ssl_channel_credentials(
        *(pathlib.Path(path).read_bytes() for path in (authority.root, key, certificate)))
    with Cluster() as cluster, Writer(cluster, pause=0.005) as writer:
        plain = [(member.client_port, member.peer_port) for member in cluster.members]
        ids = {name: f"{each['ID']:x}" for name, each in cluster.listed().items()}
        # 1. Listeners of both kinds.
        cluster.flags += tls
        for member in cluster.members:
            member.secure = free_ports(2)
            client, peer = member.secure
            member.flags = ["--listen-client-urls", f"{member.client_url},https://127.0.0.1:{client}",
                            "--advertise-client-urls", f"https://127.0.0.1:{client}",
                            "--listen-peer-urls", f"http://127.0.0.1:{member.peer_port},https://127.0.0.1:{peer}"]
        restart_all(cluster)
        # 2. Members reach each other by TLS.
        for member in cluster.members:
            # Members count as healthy once they have been connected for five seconds.
            cluster.ctl_despite(["unhealthy cluster"], "member", "update", ids[member.name],
                                f"--peer-urls=https://127.0.0.1:{member.secure[1]}")
        # 3. Clients, too.
        writer.switch([f"127.0.0.1:{m.secure[0]}" for m in cluster.members], credentials)
        writer.wait_for(50)
        written = len(writer.acknowledged)
        # 4. The plain listeners go.
        cluster.client_scheme, cluster.peer_scheme = "https", "https"
        cluster.ctl_flags = authority.ctl_flags("alice")
        for member in cluster.members:
            member.client_port, member.peer_port = member.secure
            member.flags = []
        for member, (client, peer) in zip(cluster.members, plain):
            assert is_open(client) and is_open(peer)
        restart_all(cluster)
        for client, peer in plain:
            assert not is_open(client) and not is_open(peer)
        for name, each in cluster.listed().items():
            member = next(m for m in cluster.members if m.name == name)
            assert each["peerURLs"] == [member.peer_url] and each["clientURLs"] == [member.client_url]
        writer.wait_for(50)
        writer.expect_kept()
        assert len(writer.acknowledged) > written > 20
        print(f"\n{len(writer.acknowledged)} writes, longest time without one {writer.longest_gap:.2f} s")
        assert writer.longest_gap < 10
