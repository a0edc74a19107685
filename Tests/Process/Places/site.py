"""Builds a place for one kind of server, and runs its clients and its event."""

import asyncio
import contextlib
import random
from collections import defaultdict
from time import monotonic

from kit.haproxy import haproxy
from kit.link import caller, open_link
from kit.slow_syncs import SlowSyncs

from . import events
from .channel import CallError
from .clients import RPC, Session, insist
from .place import Client
from .verdict import Record, Records, p90

LISTED_VALUE, FLEET_VALUE = 10_000, 50_000
# The habits that are watches, and their directories.
WATCHED = {"watch": "live", "subscribe": "news"}


class Disk:
    """Is fast until it is given a host, which keeps the setup short."""

    def __init__(self, name):
        self.host, self.extra, self.stalled_until = None, 0, 0
        self.random = random.Random(name)

    def start(self, member):
        SlowSyncs(member.start).delay = self.sync_time

    def stall(self, seconds):
        self.stalled_until = monotonic() + seconds

    def sync_time(self):
        if not self.host:
            return 0
        spike = self.host.spike if self.random.random() < 0.2 else 0
        return max(self.host.sync + spike + self.extra, self.stalled_until - monotonic())


class Site:
    def __init__(self, place, cluster):
        self.place, self.cluster = place, cluster
        self.disks = [Disk(member.name) for member in cluster.members]
        self.running = list(cluster.members)
        self.records = defaultdict(Record)
        # The key and the start time of each acknowledged put, by its revision.
        self.writes = {}
        self.closed = asyncio.Event()
        # How late the timers of this process fire, which shows how busy the machine is.
        self.lags = []
        self.proxies, self.proxy_ports = contextlib.ExitStack(), {}

    async def run(self, rendezvous):
        """Returns the record of each client. `rendezvous` waits until the other server is set up too."""
        try:
            await self.start_members()
            await self.fill()
            await asyncio.to_thread(rendezvous)
            await self.move_leader(0, 40)
            for disk, host in zip(self.disks, self.place.hosts, strict=True):
                disk.host = host
            async with asyncio.TaskGroup() as self.tasks:
                await self.play()
            await self.read_back()
            for member in self.running:
                if member.process.poll() is not None:
                    self.records["supervisor"].wrong(f"{member.name} exited with {member.process.returncode}")
            return Records(self.records, lag=p90(self.lags))
        finally:
            for member in self.cluster.members:
                member.kill()
            self.proxies.close()
            await asyncio.sleep(0.1)  # The links finish accepting, or else asyncio warns of them.
            for member in self.cluster.members:
                member.check_for_crash()

    async def play(self):
        await self.start_clients(self.place.clients)
        await asyncio.sleep(2 + 2 * self.place.slowest_sync)
        await getattr(events, self.place.event)(self, self.place.strength)
        # The event dominates the p90 of the others. This client shows the harm that lasts.
        await self.start_clients([Client("latecomer", ("put",), self.place.clients[0].member, rate=5)])
        await asyncio.sleep(4)
        self.closed.set()

    async def read_back(self):
        """Each key must be at least as new as its last acknowledged put."""
        for disk in self.disks:
            disk.host = None
        reader = await self.connect(Client("supervisor", (), len(self.disks) - 1))
        try:
            response = await insist(reader.kv.Range, RPC.RangeRequest(key=b"\0", range_end=b"\0", keys_only=True))
        except CallError as error:
            return reader.fail("the last read", error)
        stored = {each.key.decode(): each.mod_revision for each in response.kvs}
        for revision, (key, _) in self.writes.items():
            if stored.get(key, 0) < revision:
                reader.record.wrong("an acknowledged put is lost")

    # Setup

    async def start_members(self):
        place, members = self.place, self.cluster.members
        urls = [member.peer_url for member in members]

        def distance_of_caller(head, transport):
            # Raft's requests name their sender in the header X-PeerURLs, which saves the search. Probes do not.
            for host, url in zip(place.hosts, urls, strict=True):
                if url.encode() in head:
                    return host.distance
            distant = {member.process.pid: host.distance for member, host in zip(members, place.hosts, strict=True)
                       if host.distance and member.process}
            return distant.get(caller(transport, distant), 0) if distant else 0

        if place.peer_bandwidth or any(host.distance for host in place.hosts):
            ports = [await open_link(member.peer_port, lambda *call, host=host: host.distance + distance_of_caller(*call), place.peer_bandwidth)
                     for member, host in zip(members, place.hosts, strict=True)]
            urls = [f"http://127.0.0.1:{port}" for port in ports]
        self.cluster.initial_cluster = ",".join(f"{member.name}={url}" for member, url in zip(members, urls, strict=True))
        for member, disk, url in zip(members, self.disks, urls, strict=True):
            member.environment["GOMAXPROCS"] = str(place.cpus)
            member.flags = [f"--initial-advertise-peer-urls={url}", f"--election-timeout={place.election_timeout * 1000:.0f}",
                            f"--heartbeat-interval={max(50, place.election_timeout * 100):.0f}"]
            if member.kind == "apus":
                # This is the budget that Apus derives from a cgroup's limit. etcd does not read that limit.
                member.flags.append(f"--memory-budget={place.memory // 4}")
            disk.start(member)
        self.supervisors = [await self.connect(Client("supervisor", (), number)) for number in range(len(members))]

    async def fill(self):
        clients = self.place.clients
        batches = [{f"settings/{client.name}": client.size for client in clients if client.count == 1}]
        if any("list" in client.habits for client in clients):
            keys = [f"list/{number}" for number in range(self.place.list_size // LISTED_VALUE)]
            batches += [dict.fromkeys(keys[first:first + 100], LISTED_VALUE) for first in range(0, len(keys), 100)]
        batches += [{f"fleet/{number}": FLEET_VALUE for number in range(client.size // FLEET_VALUE)}
                    for client in clients if "load" in client.habits]
        for sizes in batches:
            puts = [{"request_put": {"key": key.encode(), "value": b"v" * size}} for key, size in sizes.items()]
            await insist(self.supervisors[0].kv.Txn, RPC.TxnRequest(success=puts))
        self.ids = [(await insist(each.kv.Range, RPC.RangeRequest(key=b"none"))).header.member_id for each in self.supervisors]

    # For clients and events

    async def leads(self, number):
        with contextlib.suppress(CallError):
            return (await self.supervisors[number].maintenance.Status(RPC.StatusRequest(), timeout=15)).leader == self.ids[number]
        return False

    async def move_leader(self, number, timeout):
        async with asyncio.timeout(timeout):
            while not await self.leads(number):
                for session in self.supervisors:
                    with contextlib.suppress(CallError):  # All but the leader refuse.
                        await session.maintenance.MoveLeader(RPC.MoveLeaderRequest(targetID=self.ids[number]), timeout=5)
                await asyncio.sleep(0.1)

    def port_for(self, client):
        port = self.cluster.members[client.member].client_port
        if not self.place.has_proxy or client.name == "supervisor":
            return port
        if (port, client.is_json) not in self.proxy_ports:
            self.proxy_ports[port, client.is_json] = self.proxies.enter_context(haproxy(port, is_http2=not client.is_json))
        return self.proxy_ports[port, client.is_json]

    async def connect(self, client):
        return await Session.open(self, client)

    async def start_watch(self, session, directory):
        self.spawn(session.watch(directory))
        try:
            await asyncio.wait_for(session.is_watching.wait(), 20)
        except TimeoutError:
            session.fail("watch", "was not created")

    async def start_clients(self, clients):
        sessions = [await self.connect(client) for client in clients for _ in range(client.count)]
        # The watches come first, so that they are owed every write.
        await asyncio.gather(*(self.start_watch(each, WATCHED[habit]) for each in sessions for habit in each.client.habits if habit in WATCHED))
        for session in sessions:
            for habit in session.client.habits:
                if habit not in WATCHED:
                    self.spawn(getattr(session, habit)())
        for client in clients:
            if "subscribe" in client.habits:
                publisher = await self.connect(Client("publisher", (), client.member))
                self.spawn(publisher.write("news/all", client.size, extra_time=10))

    def spawn(self, work):
        return self.tasks.create_task(work)

    async def is_open_after(self, seconds):
        due = monotonic() + seconds
        await asyncio.sleep(seconds)
        self.lags.append(monotonic() - due)
        return not self.closed.is_set()
