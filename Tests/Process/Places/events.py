"""What happens once in a place, while its clients are at work. The clients that an event brings are judged too."""

import asyncio
import contextlib

from .channel import CallError
from .clients import RPC
from .place import KIB, Client


async def burst(site, strength):
    """One client sends up to 4,000 puts without waiting for responses."""
    session, calls = await site.connect(Client("burst", (), 0)), []
    for number in range(int(4000 * strength)):
        calls.append(site.spawn(session.write(f"burst/{number}", 3500, extra_time=30)))
        if number % 50 == 0:
            await asyncio.sleep(0)  # The other clients share this thread.
    await asyncio.gather(*calls)


async def bulk(site, strength):
    """One client sends up to 48 puts of 1.4 MB at once, and keeps a lease alive on the same connection."""
    session = await site.connect(Client("bulk", (), 0))
    site.spawn(session.lease())
    await asyncio.sleep(1)
    await asyncio.gather(*(session.write(f"bulk/{number}", 1_400_000, extra_time=30) for number in range(int(48 * strength))))


async def slow_spell(site, strength):
    """A job slows down the first member's disk, and then the second's."""
    for disk in site.disks[:2]:
        disk.extra = 0.28 * strength
        await asyncio.sleep(9)
        disk.extra = 0


async def stall(site, strength):
    """The leader's disk completes nothing for up to 5 s."""
    site.disks[0].stall(5 * strength)
    await asyncio.sleep(5 * strength)


async def import_files(site, directory, count):
    session = await site.connect(Client("importer", (), 0))
    calls = []
    for number in range(count):
        calls.append(site.spawn(session.write(f"{directory}/{number}", 100_000, extra_time=10)))
        await asyncio.sleep(0.02)
    await asyncio.gather(*calls)
    return session


async def compaction(site, strength):
    """An import of up to 24 MB leaves the watchers on slow links behind, and a compaction overtakes them."""
    session = await import_files(site, "live/files", int(240 * strength))
    try:
        await session.kv.Compact(RPC.CompactionRequest(revision=max(site.writes, default=1)), timeout=30)
    except CallError as error:
        session.fail("compaction", error)
    await asyncio.sleep(4)


async def publication(site, strength):
    """Up to 200 watchers on very slow links are sent 3 MB each, by the member that serves the reader."""
    client = Client("crowd", (), site.place.clients[1].member, window=64 * KIB, bandwidth=8_000)
    crowd = [await site.connect(client) for _ in range(int(200 * strength))]
    await asyncio.gather(*(site.start_watch(session, "rules") for session in crowd))
    await import_files(site, "rules", 30)
    await asyncio.sleep(4)


async def uploads(site, strength):
    """Up to 40 clients take seven seconds each to send one large value."""
    client = Client("uploaders", (), 0, bandwidth=140_000)
    crowd = [await site.connect(client) for _ in range(int(40 * strength))]
    await asyncio.gather(*(session.write("upload", 1_000_000, extra_time=30) for session in crowd))


async def dead_leader(site, _):
    site.cluster.members[0].kill()
    site.running.remove(site.cluster.members[0])
    await asyncio.sleep(3 + 3 * site.place.slowest_sync)


async def restart(site, _):
    """The first member gets SIGTERM, then SIGKILL if it lingers, and starts again on the same disk."""
    member = site.cluster.members[0]
    member.process.terminate()
    # A fixed time, so that both servers begin their recovery at the same moment.
    await asyncio.sleep(2)
    member.kill()
    site.disks[0].start(member)
    # Apus needs three syncs more than etcd before it serves (docs/compatibility.md).
    await asyncio.sleep(3 + (6 if member.kind == "apus" else 3) * site.place.slowest_sync)


async def move_leader(site, _):
    """An operator chooses the second member, and expects that choice to hold."""
    operator = await site.connect(Client("operator", (), 1))
    with contextlib.suppress(TimeoutError):
        await site.move_leader(1, site.place.deadline)
    await asyncio.sleep(6)
    if not await site.leads(1):
        operator.fail("move-leader", "the chosen member does not lead")
