"""A TCP relay with latency and limited bandwidth, which needs neither root nor netem."""

import asyncio
import contextlib
import os
import socket
import struct

CHUNK = 1 << 16
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST = 4, 20, 1


class End(asyncio.BufferedProtocol):
    """One socket of a relayed connection. It reads only as fast as the link carries, so a backlog stays at the sender."""

    def __init__(self, bandwidth, other=None):
        self.bandwidth, self.other = bandwidth, other
        self.loop = asyncio.get_running_loop()
        self.buffer = memoryview(bytearray(min(CHUNK, max(CHUNK // 4, bandwidth // 50)) if bandwidth else CHUNK))
        self.delay = other.delay if other else 0
        self.free_at = 0

    def connection_made(self, transport):
        self.transport = transport

    def get_buffer(self, _):
        return self.buffer

    def buffer_updated(self, count):
        now, transmission = self.loop.time(), 0
        if self.bandwidth:
            # The credit makes up for timers that fire late on a busy machine.
            self.free_at = max(self.free_at, now - 0.05) + count / self.bandwidth
            if transmission := max(0, self.free_at - now):
                self.transport.pause_reading()
                self.loop.call_at(self.free_at, self.transport.resume_reading)
        self.loop.call_at(now + transmission + self.delay, self.other.write, bytes(self.buffer[:count]))

    def write(self, data):
        if not self.transport.is_closing():
            self.transport.write(data)

    def connection_lost(self, _):
        if self.other:
            self.loop.call_later(self.delay, self.other.transport.close)


class Entrance(End):
    """The accepted socket, which connects onward when its first bytes arrive."""

    def __init__(self, port, round_trip, bandwidth):
        super().__init__(bandwidth)
        self.port, self.round_trip = port, round_trip

    def buffer_updated(self, count):
        if self.other:
            super().buffer_updated(count)
        else:
            self.transport.pause_reading()
            self.delay = self.round_trip(bytes(self.buffer[:count]), self.transport) / 2
            self.connecting = asyncio.create_task(self.connect(count))

    async def connect(self, count):
        onward = new_socket(self.bandwidth)
        try:
            await self.loop.sock_connect(onward, ("127.0.0.1", self.port))
        except OSError:
            onward.close()
            self.transport.abort()
            return
        _, self.other = await self.loop.create_connection(lambda: End(self.bandwidth, self), sock=onward)
        self.transport.resume_reading()
        self.buffer_updated(count)


def new_socket(is_narrow):
    result = socket.socket(proto=socket.IPPROTO_TCP)  # Without the protocol, asyncio does not set TCP_NODELAY.
    result.setblocking(False)
    if is_narrow:
        # Otherwise, the buffers of a loopback connection hold megabytes.
        result.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, CHUNK)
        result.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
    return result


async def open_link(port, round_trip, bandwidth=None):
    """Returns a new port that leads to `port`. `round_trip` maps the first bytes and the transport of a connection to seconds."""
    listener = new_socket(bandwidth)
    listener.bind(("127.0.0.1", 0))
    await asyncio.get_running_loop().create_server(lambda: Entrance(port, round_trip, bandwidth), sock=listener)
    return listener.getsockname()[1]


def inode_of(source, target):
    """Asks the kernel for one TCP socket (sock_diag(7)). Reading all of /proc/net/tcp would delay the clients."""
    addresses = struct.pack(">HH16s16s", source[1], target[1], socket.inet_aton(source[0]), socket.inet_aton(target[0]))
    request = struct.pack("=BBxxi36sIq", socket.AF_INET, socket.IPPROTO_TCP, -1, addresses, 0, -1)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(struct.pack("=IHH8x", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST) + request)
        # The type in the nlmsghdr, and the last field of the inet_diag_msg.
        kind, inode = struct.unpack_from("=4xH78xI", kernel.recv(4096))
    return inode if kind == SOCK_DIAG_BY_FAMILY else None


def caller(transport, pids):
    """Returns which of the processes has the other end of a loopback connection, or None."""
    name = f"socket:[{inode_of(transport.get_extra_info('peername'), transport.get_extra_info('sockname'))}]"
    for pid in pids:
        with contextlib.suppress(OSError):  # Processes and descriptors come and go.
            for descriptor in os.listdir(f"/proc/{pid}/fd"):
                with contextlib.suppress(OSError):
                    if os.readlink(f"/proc/{pid}/fd/{descriptor}") == name:
                        return pid
    return None
