"""Clusters whose peer links pass through a relay, which adds distance and slows snapshots down."""

import asyncio
import contextlib
import multiprocessing

from .cluster import Cluster

# Members listen on 127.0.0.1, and dial the same ports at this address.
ADDRESS = "127.0.0.2"
PROCESSES = multiprocessing.get_context("spawn")


async def carry(reader, writer, delay, data, rate):
    """One direction of a connection, beginning with `data`. `rate` gives a snapshot's bytes per second, or 0 for no limit."""
    loop = asyncio.get_running_loop()
    queue = asyncio.Queue(maxsize=256 if delay else 1)

    async def deliver():
        is_snapshot = False
        while True:
            due, chunk = await queue.get()
            await asyncio.sleep(due - loop.time())
            if not chunk:
                return
            writer.write(chunk)
            await writer.drain()
            # etcd sends a snapshot on a connection that has carried other requests.
            is_snapshot |= chunk.startswith(b"POST /raft/snapshot ")
            if is_snapshot and (limit := rate()):
                await asyncio.sleep(len(chunk) / limit)

    async def receive():
        chunk = data or await reader.read(1 << 16)
        while True:
            await queue.put((loop.time() + delay, chunk))
            if not chunk:
                return
            chunk = await reader.read(1 << 16)

    receiving = asyncio.create_task(receive())
    delivering = asyncio.create_task(deliver())
    with contextlib.suppress(OSError):
        await asyncio.gather(receiving, delivering)
    receiving.cancel()
    delivering.cancel()
    writer.close()


def serve(ports, round_trip, snapshot_rate, listening):
    async def accept(reader, writer):
        # The handshake of TCP takes a round trip.
        await asyncio.sleep(round_trip)
        try:
            head = await reader.read(1 << 16)
            back, onward = await asyncio.open_connection("127.0.0.1", writer.get_extra_info("sockname")[1])
        except OSError:
            writer.close()
            return
        await asyncio.gather(carry(reader, onward, round_trip / 2, head, lambda: snapshot_rate.value),
                             carry(back, writer, round_trip / 2, b"", lambda: 0))

    async def run():
        servers = [await asyncio.start_server(accept, ADDRESS, port, backlog=4096) for port in ports]
        listening.set()
        await asyncio.gather(*(server.serve_forever() for server in servers))

    asyncio.run(run())


@contextlib.contextmanager
def relayed(kinds, flags=(), round_trip=0.0):
    """A running cluster. Its `snapshot_rate.value` is the bytes per second of a snapshot transfer; 0 is no limit."""
    cluster = Cluster(kinds, flags=flags)
    for member in cluster.members:
        member.peer_host = ADDRESS
    cluster.initial_cluster = ",".join(f"{m.name}={m.peer_url}" for m in cluster.members)
    cluster.snapshot_rate, listening = PROCESSES.Value("d", 0), PROCESSES.Event()
    ports = [member.peer_port for member in cluster.members]
    relay = PROCESSES.Process(target=serve, args=(ports, round_trip, cluster.snapshot_rate, listening))
    relay.start()
    try:
        assert listening.wait(30), "the relay did not start"
        with cluster:
            yield cluster
    finally:
        relay.kill()
        relay.join()


def move_leader(cluster, member):
    if (leader := cluster.leader()) is not member:
        cluster.ctl("move-leader", f"{member.status()['header']['member_id']:x}", endpoints=[leader.endpoint], check=True)
