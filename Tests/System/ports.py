"""Ports for processes of tests. Apart from the harness, which needs etcd's programs installed."""

import itertools
import os
import socket

# Below those that kernels give to outgoing connections: these could take a member's port while it restarts. Every process that
# runs tests beside others has its own, and begins somewhere in them, as somebody may run tests twice at once.
# `launcher add` goes on 10,000 higher.
_COUNT = 2500
_FIRST = 10_000 + _COUNT * (int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")) % 4)
_NEXT = itertools.count(os.getpid() * 97)


def free_ports(count):
    """Ports that nobody listens on now, and that this process has not given out for long."""
    return list(itertools.islice(filter(_is_free, (_FIRST + number % _COUNT for number in _NEXT)), count))


def _is_free(port):
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True
