"""The clients of a place, which record their failures and latencies."""

import asyncio
import itertools
import random
from time import monotonic

from kit import protos
from kit.link import open_link

from .channel import CallError, Channel
from .gateway import GatewayChannel

API = protos.load()
RPC = API.rpc


def prefix(text):
    return {"key": f"{text}/".encode(), "range_end": f"{text}0".encode()}


class Session:
    """One connection of a client. Its habits go on until the site closes."""

    def __init__(self, site, client, port):
        self.site, self.client, self.deadline = site, client, site.place.deadline
        self.record = site.records[client.name]
        self.channel = GatewayChannel(port) if client.is_json else Channel(port, client.window)
        self.kv = API.grpc.KVStub(self.channel)
        self.maintenance = API.grpc.MaintenanceStub(self.channel)
        self.is_watching = asyncio.Event()

    @classmethod
    async def open(cls, site, client):
        port = site.port_for(client)
        if client.bandwidth:
            port = await open_link(port, lambda *_: client.round_trip, client.bandwidth)
        return cls(site, client, port)

    def fail(self, kind, reason):
        self.record.failures[f"{kind}: {reason}"] += 1

    async def call(self, kind, method, request, extra_time=0):
        """Returns the response, or None after a failure."""
        began = monotonic()
        try:
            response = await method(request, timeout=self.deadline + extra_time)
        except CallError as error:
            return self.fail(kind, error)
        self.record.latencies[kind].append(monotonic() - began)
        return response

    async def write(self, key, size, extra_time=0):
        began = monotonic()
        if response := await self.call("put", self.kv.Put, RPC.PutRequest(key=key.encode(), value=b"v" * size), extra_time):
            self.site.writes[response.header.revision] = key, began

    async def steadily(self, action):
        """Does not wait for responses, so both servers get the same load. Uneven pauses avoid locking step with syncs."""
        pauses = random.Random(self.client.name)
        for number in itertools.count():
            self.site.spawn(action(number))
            if not await self.site.is_open_after(pauses.uniform(0.5, 1.5) / self.client.rate):
                return

    # Habits

    async def put(self):
        await self.steadily(lambda number: self.write(f"live/{self.client.name}/{number % 50}", self.client.size))

    async def get(self):
        request = RPC.RangeRequest(key=f"settings/{self.client.name}".encode())
        await self.steadily(lambda _: self.call("get", self.kv.Range, request))

    async def list(self):
        while await self.site.is_open_after(1 + self.site.place.list_size / 2e6):
            await self.call("list", self.kv.Range, RPC.RangeRequest(**prefix("list")), extra_time=30)

    async def load(self):
        """Lists once, as an agent does when it starts."""
        await self.call("list", self.kv.Range, RPC.RangeRequest(**prefix("fleet")), extra_time=30)

    async def pause(self):
        """Asks for 40 large values, and is suspended for 4 s, which is less than a member's patience."""
        request = RPC.RangeRequest(key=f"settings/{self.client.name}".encode())
        transport = (await self.channel.connect()).transport
        transport.pause_reading()
        for _ in range(40):
            self.site.spawn(self.call("get", self.kv.Range, request, extra_time=30))
        await asyncio.sleep(4)
        transport.resume_reading()

    async def retry(self):
        """Repeats each put until it succeeds. Where an election fails calls on etcd too, this client still counts."""
        while await self.site.is_open_after(0.7):
            began = monotonic()
            try:
                await insist(self.kv.Put, RPC.PutRequest(key=b"retried"), self.deadline - 3, 10 + 3 * self.deadline)
                self.record.latencies["put"].append(monotonic() - began)
            except CallError:
                self.fail("put", f"no attempt succeeded in {monotonic() - began:.0f} s")

    async def lease(self):
        leases = API.grpc.LeaseStub(self.channel)
        try:
            lease = await insist(leases.LeaseGrant, RPC.LeaseGrantRequest(TTL=self.deadline), self.deadline, self.deadline)
            stream = await asyncio.wait_for(leases.LeaseKeepAlive(), self.deadline)
            while await self.site.is_open_after(1):
                began = monotonic()
                async with asyncio.timeout(2 * self.deadline):
                    stream.write(RPC.LeaseKeepAliveRequest(ID=lease.ID))
                    response = await stream.read()
                if response.TTL <= 0:
                    return self.fail("lease", "expired")
                self.record.latencies["renewal"].append(monotonic() - began)
            stream.cancel()
        except CallError as error:
            self.fail("lease", error)
        except TimeoutError:
            self.fail("lease", "a renewal got no response")

    async def watch(self, directory):
        """An event's latency runs from the start of its put. One that is still missing at the end counts until then."""
        arrivals = {}

        def expected():
            return {revision: began for revision, (key, began) in self.site.writes.items() if key.startswith(directory)}

        receiving = self.site.spawn(self.receive_events(directory, arrivals))
        await self.site.closed.wait()
        due, end = expected(), monotonic() + 2 + 2 * self.site.place.slowest_sync
        while due.keys() - arrivals.keys() and not receiving.done() and monotonic() < end:
            await asyncio.sleep(0.25)
        receiving.cancel()
        newest = max(arrivals, default=0)
        for revision, began in due.items():
            if revision < newest and revision not in arrivals:
                self.record.wrong("watch: an event was skipped")
            self.record.latencies["event"].append(arrivals.get(revision, monotonic()) - began)

    async def receive_events(self, directory, arrivals):
        request = RPC.WatchRequest(create_request=RPC.WatchCreateRequest(**prefix(directory)))
        promised = 0
        try:
            stream = await API.grpc.WatchStub(self.channel).Watch()
            stream.write(request)
            while True:
                response = await stream.read()
                self.is_watching.set()
                if response.canceled:
                    return self.fail("watch", "compacted" if response.compact_revision else response.cancel_reason)
                # Some libraries resume a watch from the revision in the last header.
                if response.events and response.events[0].kv.mod_revision <= promised:
                    self.record.wrong("watch: a header was ahead of the events")
                promised = response.header.revision
                arrivals.update({event.kv.mod_revision: monotonic() for event in response.events})
        except CallError as error:
            self.fail("watch", error)


async def insist(method, request, timeout=10, patience=40):
    """Repeats a call until it succeeds, and raises its last error after `patience` seconds."""
    end = monotonic() + patience
    while True:
        try:
            return await method(request, timeout=min(timeout, end - monotonic()))
        except CallError:
            if monotonic() > end:
                raise
            await asyncio.sleep(0.2)
