"""Clusters whose peer links pass through the proxy, which adds distance and slows snapshots down."""

import contextlib

from .client import put_each
from .cluster import Cluster
from .proxy import ProxyProcess

# Members listen on 127.0.0.1, and dial the same ports at this address.
ADDRESS = "127.0.0.2"


@contextlib.contextmanager
def relayed(kinds, flags=(), round_trip=0.0, spares=(), records=False):
    """A running cluster with a `proxy`. `spares` names members that can join later, and wait in its list `former`."""
    cluster = Cluster(kinds, flags=flags)
    cluster.former = [cluster.new_member("apus", name) for name in spares]
    for member in cluster.members + cluster.former:
        member.peer_host = ADDRESS
    cluster.initial_cluster = ",".join(f"{m.name}={m.peer_url}" for m in cluster.members)
    ports = {member.name: [member.peer_port] * 2 for member in cluster.members + cluster.former}
    # A short link holds little data, so the sender notices a slow transfer.
    cluster.proxy = ProxyProcess(ports, address=ADDRESS, round_trip=round_trip, chunks=256 if round_trip else 1, records=records)
    with contextlib.closing(cluster.proxy), cluster:
        yield cluster


@contextlib.contextmanager
def slow_joiner():
    """A cluster of one member, and a learner that is added but not started. Its snapshot of 6 MB would take two minutes."""
    with relayed(["apus"], ["--snapshot-count=20", "--snapshot-catchup-entries=10"], spares=["new"]) as cluster:
        joiner = cluster.former[0]
        put_each(cluster.endpoints, [(f"key{number}", "v" * 100_000) for number in range(60)])
        cluster.members[0].wait_log("saved snapshot")
        cluster.ctl("member", "add", joiner.name, "--learner", f"--peer-urls={joiner.peer_url}", check=True)
        joiner.state, joiner.initial_cluster = "existing", f"{cluster.initial_cluster},{joiner.name}={joiner.peer_url}"
        cluster.proxy.limit_snapshots(50_000)
        yield cluster, joiner
