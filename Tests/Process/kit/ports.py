"""Ports for processes of tests."""

import errno
import functools
import itertools
import socket
import threading

# Below those that kernels give to outgoing connections: these could take a member's port while it restarts.
# `launcher add` goes on 10,000 higher.
BLOCKS = [range(first, first + 1000) for first in range(10_000, 20_000, 1000)]
# Without it, threads that ask first would each claim a block, and the cache would keep only one of the claims.
_CLAIMING = threading.Lock()


def free_ports(count):
    """Ports that nobody listens on now, that no other process gives out, and that this one has not given out for long."""
    with _CLAIMING:
        _claim, ports = _own_block()
    return list(itertools.islice(filter(_is_free, ports), count))


@functools.cache
def _own_block():
    """A port looks free until its member has started, and whenever that is down: so no two processes share a block.

    The claim is an abstract name (unix(7)), which like a port belongs to the network namespace and ends with its process."""
    claim = socket.socket(socket.AF_UNIX)
    for block in BLOCKS:
        try:
            claim.bind(f"\0apus-test-ports-{block.start}")
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
        else:
            return claim, itertools.cycle(block)
    raise RuntimeError(f"there are ports for {len(BLOCKS)} processes with tests, and all are taken: run fewer at once")


def _is_free(port):
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True
