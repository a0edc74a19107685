"""EtcdClient under faults: several client processes record their histories while one member at a time hangs, is
isolated, is delayed or restarts. The histories are checked for mutual exclusion, leases, reads and watches.

APUS_CLIENT_ROUNDS repeats the eight faults (about 40 s a round), APUS_CLIENT_SEED chooses their order and victims, and
APUS_CLIENT_SERVER=etcd35 or etcd34 runs the same against etcd.
"""

import bisect
import contextlib
import itertools
import math
import os
import random
import subprocess
import time
from collections import defaultdict

from kit import APUSCTL, BUILD, until
from kit.ports import free_ports
from kit.proxy import ProxyProcess

from .injectors import FaultCluster

SEED = int(os.environ.get("APUS_CLIENT_SEED", "1"))
ROUNDS = int(os.environ.get("APUS_CLIENT_ROUNDS", "1"))
SERVER = os.environ.get("APUS_CLIENT_SERVER", "apus")
FAULT_SECONDS = {"hang": 4.5, "isolate": 4.5, "delay": 2, "restart": 1.5}
# Reads and watches continue within this many seconds. If an election takes longer than 2 s, they get 1 s after it.
LIMIT = 3


class Client:
    """A process of Tests/Programs/client-examples/Recorder.swift."""

    def __init__(self, stack, path, *words):
        self.path = path
        with open(path, "wb") as out:
            self.process = subprocess.Popen([BUILD / "client-examples", *words], stdout=out)
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)

    def events(self, kind):
        """(time, *values) of each complete line of this kind."""
        lines = (line.split() for line in self.path.read_text().split("\n")[:-1])
        return [(float(line[0]), *line[2:]) for line in lines if line[1] == kind]


def isolation(cluster, victim, rule):
    return {pair: rule for other in cluster.members if other is not victim
            for pair in [(victim.name, other.name), (other.name, victim.name)]}


def inject(cluster, client_links, kind, victim):
    """Runs one fault to its end. Returns when it began, and when the other members had a leader among them."""
    began = time.monotonic()
    if kind == "hang":
        victim.pause()
    elif kind == "isolate":
        cluster.links(isolation(cluster, victim, {"hold": True}))
    elif kind == "delay":
        slow = {"delay": [0.15, 0.02]}
        cluster.links(isolation(cluster, victim, {"delay": [0.06, 0.01]}))
        client_links.command(rules=[[None, victim.name, slow], [victim.name, None, slow]])
    else:
        victim.kill()

    def others_have_a_leader():
        statuses = [member.status() for member in cluster.members if member is not victim]
        return all(statuses) and {each.leader for each in statuses} <= {each.header.member_id for each in statuses}

    if kind != "delay":
        until(others_have_a_leader, what="leader")
    elected = time.monotonic()
    time.sleep(max(began + FAULT_SECONDS[kind] - elected, 1))
    victim.resume()
    victim.start().wait_ready()
    cluster.links(None)
    client_links.command(rules=[])
    return began, elected


def overlaps(clients):
    """Pairs of holders of one lock that overlap in time, or whose fencing tokens do not rise."""
    holders = defaultdict(list)
    for client in clients:
        left = {(name, token): at for at, name, token in client.events("leave")}
        for at, name, token in client.events("enter"):
            holders[name].append((at, left.get((name, token), math.inf), int(token)))
    return [(name, first, second) for name, spans in holders.items() for first, second in itertools.pairwise(sorted(spans))
            if second[0] < first[1] or second[2] <= first[2]]


def lateness(began, ended, faults):
    """The seconds from `began` to `ended`, without the time by which an election exceeded 2 s."""
    excess = sum(max(0, min(ended, elected) - max(began, start + 2)) for start, elected in faults)
    return ended - began - excess


def test_histories(tmp_path):
    chance = random.Random(SEED)
    with FaultCluster(3, proxied=True, kinds=(SERVER,)) as cluster, contextlib.ExitStack() as stack:
        ports = {member.name: [port, member.client_port] for member, port in zip(cluster.members, free_ports(3))}
        client_links = ProxyProcess(ports)
        stack.callback(client_links.close)
        proxied = [f"127.0.0.1:{port}" for port, _ in ports.values()]
        # An occupier knows only one member, so it loses its lock to a worker whenever that member fails for long.
        occupiers = [Client(stack, tmp_path / f"occupier{n}", "occupy", proxied[n], f"lock{n}") for n in range(3)]
        until(lambda: all(each.events("enter") for each in occupiers), what="occupied locks")
        workers = [Client(stack, tmp_path / f"worker{n}", "work", ",".join(endpoints), "shared", f"lock{n}")
                   for n, endpoints in enumerate([proxied, cluster.endpoints, cluster.endpoints[::-1]])]
        until(lambda: all(each.events("change") and each.events("lease") for each in workers), what="working clients")

        faults = []
        for _ in range(ROUNDS):
            for kind, role in chance.sample(list(itertools.product(FAULT_SECONDS, ["leader", "follower"])), 8):
                leader = until(cluster.leader_now, what="leader")
                victim = leader if role == "leader" else chance.choice([m for m in cluster.members if m is not leader])
                faults.append(inject(cluster, client_links, kind, victim))
                print(f"{faults[-1][0]:.2f} {kind} {role} {victim.name}, leader after {faults[-1][1] - faults[-1][0]:.2f} s")
                # One fault at a time: the victim has to serve again first.
                until(lambda: cluster.ctl("get", "counter", endpoints=[victim.endpoint]).returncode == 0)
                time.sleep(0.5)

        end = time.monotonic()
        until(lambda: all(each.events(kind)[-1][0] > end + 0.5 for each in workers for kind in ("read", "change", "enter")),
              what="progress after the faults")
        for worker in workers:
            (lease,) = worker.events("lease")
            assert "remaining" in cluster.ctl("lease", "timetolive", f"{int(lease[1]):x}", check=True).stdout
        assert all(each.process.poll() is None for each in workers + occupiers)

    assert not overlaps(workers + occupiers)
    assert any(name.startswith("lock") for each in workers for _, name, _ in each.events("enter")), "no lock was lost"
    writes = sorted((at, int(revision)) for each in workers for at, revision in each.events("wrote") if at < end)
    highest = list(itertools.accumulate((revision for _, revision in writes), max))
    delays = defaultdict(list)
    for worker in workers:
        # No read, watch, lease or lock fails. A write may, because its outcome can be unknown.
        assert not [error for error in worker.events("error") if error[1] != "write"]
        changes = [(at, int(revision), int(version)) for at, revision, version in worker.events("change")]
        assert [version for _, _, version in changes] == list(range(1, len(changes) + 1))
        seen = {revision: (at, version) for at, revision, version in changes}
        delays["watch"] += [(lateness(at, seen[revision][0], faults), at) for at, revision in writes]
        for at, began, version in worker.events("read"):
            delays["read"].append((lateness(float(began), at, faults), float(began)))
            if before := bisect.bisect(writes, (float(began),)):
                assert int(version) >= seen[highest[before - 1]][1], f"a stale read at {began}"
    entries = sorted(at for each in workers for at, name, _ in each.events("enter") if name == "shared")
    delays["lock"] = [(lateness(first, second, faults), first) for first, second in itertools.pairwise(entries)]
    delays["write"] = [(lateness(first[0], second[0], faults), first[0]) for first, second in itertools.pairwise(writes)]
    worst = {kind: max(found) for kind, found in delays.items()}
    print("worst delays, and when they began:", worst)
    assert worst["read"][0] < LIMIT and worst["watch"][0] < LIMIT, worst
    # Handing a lock over takes several calls, and a write to the victim first waits for its own timeout.
    assert worst["lock"][0] < 2 * LIMIT and worst["write"][0] < 2 * LIMIT, worst


def test_apusctl_stops_its_command_before_the_lock_is_lost(tmp_path):
    """The command ignores SIGTERM, and a child of it does the work."""
    log = tmp_path / "log"
    with FaultCluster(3, kinds=(SERVER,)) as cluster:
        leader = until(cluster.leader_now, what="leader")
        victim, other = (member for member in cluster.members if member is not leader)
        script = f"trap '' TERM; (for i in $(seq 600); do echo first >>{log}; sleep 0.05; done) & wait"
        holder = subprocess.Popen([APUSCTL, "--endpoints", victim.endpoint, "lock", "--ttl=3", "L", "--", "sh", "-c", script],
                                  stderr=subprocess.PIPE, text=True)
        try:
            until(log.exists, what="running command")
            victim.pause()
            cluster.ctl("lock", "L", "--", "sh", "-c", f"echo second >>{log}; sleep 0.3", endpoints=[other.endpoint], check=True)
            assert log.read_text().endswith("first\nsecond\n")
            assert holder.communicate(timeout=10) == (None, "Error: session expired\n") and holder.returncode == 1
        finally:
            holder.kill()
