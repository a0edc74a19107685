"""What a seed draws. Times are in seconds, sizes in bytes, and bandwidths in bytes per second.

A change to the draws changes the meaning of every seed, including those in test_places.py."""

import random
from dataclasses import dataclass, replace

KIB, MIB = 1 << 10, 1 << 20
# The sizes of cluster for each event, repeated by their weight. Events with much data cost a third on one member.
EVENTS = {"burst": [1, 1, 3], "compaction": [1, 1, 3], "publication": [1, 1, 3], "uploads": [1, 1], "restart": [1, 1, 3],
          "slow_spell": [1, 3, 3, 3], "stall": [1, 3, 3], "dead_leader": [3, 3, 3], "move_leader": [3, 3]}
# What a fleet lists or is sent in all. That is more than a member with 256 MiB may hold.
FLEET_BYTES = 50_000_000


@dataclass(frozen=True)
class Host:
    sync: float
    # The round trip between two members is the sum of their distances.
    distance: float
    # On an uneven disk, one sync in five takes this much longer.
    spike: float

    def __str__(self):
        return (f"syncs of {self.sync * 1000:g} ms" + (f" (at times {self.spike * 1000:g} more)" if self.spike else "")
                + (f", {self.distance * 1000:g} ms away" if self.distance else ""))


@dataclass(frozen=True)
class Client:
    name: str
    # Methods of clients.Session, which run side by side on one connection.
    habits: tuple[str, ...]
    member: int
    # Calls per second.
    rate: float = 2
    size: int = 100
    window: int = 4 * MIB
    bandwidth: int | None = None
    round_trip: float = 0
    is_json: bool = False
    # So many equal clients, each with its own connection, share one record.
    count: int = 1

    def __str__(self):
        parts = [f"{self.name} at m{self.member + 1}: {' and '.join(self.habits)}"]
        if {"put", "get"} & set(self.habits):
            parts.append(f"{self.rate:g}/s of {self.size} bytes")
        if self.count > 1:
            parts.append(f"{self.count} times")
        parts.append("in JSON" if self.is_json else f"window of {self.window // KIB} KiB")
        if self.bandwidth:
            parts.append(f"link of {self.bandwidth / 1e6:g} MB/s and {self.round_trip * 1000:g} ms")
        return ", ".join(parts)


@dataclass(frozen=True)
class Place:
    # The first one leads at the start.
    hosts: tuple[Host, ...]
    clients: tuple[Client, ...]
    # A function of events.py, and its strength from 0 to 1.
    event: str
    strength: float = 1
    memory: int = 8192 * MIB
    cpus: int = 2
    election_timeout: float = 1
    list_size: int = 100_000
    # Of each connection between two members.
    peer_bandwidth: int | None = None
    has_proxy: bool = False

    @property
    def slowest_sync(self):
        return max(host.sync for host in self.hosts)

    @property
    def deadline(self):
        """The deadline of a call and the TTL of a lease, which people raise where the disks are slow."""
        return 5 + round(4 * self.slowest_sync)

    def __str__(self):
        summary = (f"{self.event} of strength {self.strength:g}; {self.memory // MIB} MiB, {self.cpus} CPUs, "
                   f"election timeout of {self.election_timeout:g} s, lists of {self.list_size / 1e6:g} MB")
        if self.peer_bandwidth:
            summary += f", peer links of {self.peer_bandwidth / 1e6:g} MB/s"
        if self.has_proxy:
            summary += ", behind HAProxy"
        hosts = "; ".join(f"m{number}: {host}" for number, host in enumerate(self.hosts, 1))
        return "".join(f"  {line}\n" for line in (summary, hosts, *self.clients))


def draw(seed, is_plain=False):
    """A plain place has no JSON, fleet, sleeper, proxy or limit on the peer links."""
    choose = random.Random(seed).choice
    event, size = choose([(event, size) for event, sizes in EVENTS.items() for size in sizes])
    syncs = [0, 0, 0.002, 0.002, 0.002, 0.01, 0.03, 0.1, 0.1, 0.35, 0.5, 1.1, 1.1, 2.1, 3]
    usual_sync = choose(syncs)
    distances = choose([(0, 0, 0), (0, 0, 0), (0, 0, 0.08), (0, 0, 0.08), (0.005, 0.015, 0.03), (0.08, 0, 0)])
    hosts = tuple(Host(choose([usual_sync] * 5 + [choose(syncs)]), distance if size > 1 else 0, choose([0, 0, 0, 0, 0.15]))
                  for distance in distances[:size])
    # The clients of a member that stops would fail on etcd too, and so prove nothing.
    members = range(size > 1 and event in ("dead_leader", "restart"), size)

    def remote(name, *habits):
        client = Client(name, habits, choose(members), choose([1, 2]), choose([100, 3500, 20_000]),
                        choose([64 * KIB, MIB, 4 * MIB]), choose([None, 500_000, 500_000, 4_000_000]))
        return replace(client, round_trip=choose([0, 0.01, 0.08])) if client.bandwidth else client

    clients = (
        Client("writer", ("put",), members[0], choose([3, 5, 5, 40 if usual_sync > 0.1 else 5]), choose([100, 3500])),
        Client("reader", ("get",), choose(members), size=choose([100, 20_000])),
        Client("retrier", ("retry",), choose(members)),
        remote("watcher", "watch"),
        remote("agent", "lease", choose(["list", "list", "watch", "put", "get"])))
    place = Place(hosts, clients, event, choose([0.25, 0.5, 1]), choose([256, 256, 1024, 8192]) * MIB, choose([1, 2, 4, 8]),
                  choose([1, 1, 1, 0.3]), choose([100_000, 1_000_000, 5_000_000]))
    if is_plain:
        return place

    clients = tuple(replace(client, is_json=client.rate < 40 and choose([False] * 5 + [True])) for client in clients)
    # These share the memory of the reader's member.
    count, member = choose([50, 50, 100, 200]), clients[1].member
    fleet = Client("fleet", (choose(["load", "load", "subscribe", "subscribe", "lease"]),), member, size=FLEET_BYTES // count,
                   window=64 * KIB, bandwidth=FLEET_BYTES // count // 10, is_json=choose([False, False, True]), count=count)
    sleeper = Client("sleeper", ("pause",), member, size=1_000_000)
    clients += choose([(), (), (), (fleet,), (fleet,), (sleeper,)]) if event != "publication" else ()
    has_proxy = choose([False, False, False, True])
    return replace(place, clients=clients, has_proxy=has_proxy,
                   event="bulk" if has_proxy and size == 1 and event in ("burst", "uploads") else event,
                   peer_bandwidth=choose([None, None, None, 1_000_000, 10_000_000]) if size > 1 else None)
