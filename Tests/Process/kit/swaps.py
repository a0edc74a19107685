"""What the tests that swap a member's program share."""

import contextlib
import fcntl
import json
import os
import re
import subprocess

import grpc

from . import damaged_members, protos
from .channels import open_channel
from .cluster import Cluster
from .paths import PROGRAMS, RELEASES
from .waiting import until
from .writer import Background

PATIENCE = 90
ETCDS = ["etcd35", *RELEASES]
# Stored in the database, in a packed file, and in a link to the WAL.
VALUE_SIZES = [20, 3000, 20, 40_000]
TIMERS = ["--heartbeat-interval=50", "--election-timeout=500", "--snapshot-count=20", "--bcrypt-cost=4"]


def compatible(kinds, release="auto", **settings):
    """etcd ignores variables that it does not know, so one environment serves both programs."""
    cluster = Cluster(kinds, flags=TIMERS)
    for member in cluster.members:
        member.environment |= {"ETCD_COMPATIBLE_WITH": release} | settings
    return cluster


def swap(member, kind):
    member.kill()
    member.kind = kind
    member.start().wait_ready(PATIENCE)


def put(member, key, value="value"):
    member.cluster.ctl("--command-timeout=20s", "put", key, endpoints=[member.endpoint], stdin=value, check=True)


def database(member):
    return member.data / "member/snap/db"


def versions(member):
    return json.loads(damaged_members.request(member, "/version")[1])


def wait_for_version(member, minor):
    until(lambda: versions(member)["etcdcluster"] == f"{minor}.0", PATIENCE, f"cluster version {minor}")


@contextlib.contextmanager
def failing_exports(member):
    """The member cannot write its database anew, as it must after a start. It can still append."""
    obstacle = member.data / "member/snap/db.tmp.export"
    until(lambda: obstacle.mkdir() or True, despite=FileExistsError)
    yield
    obstacle.rmdir()


@contextlib.contextmanager
def frozen_database(member):
    """Locks it as etcd's tools do, so that the member cannot update it at all."""
    def lock():
        with contextlib.ExitStack() as opened:
            file = opened.enter_context(database(member).open("rb"))
            fcntl.flock(file, fcntl.LOCK_EX)
            return os.path.samestat(os.fstat(file.fileno()), database(member).stat()) and opened.pop_all()

    with until(lock, PATIENCE):
        yield


def minor_version(kind):
    printed = subprocess.run([PROGRAMS[kind], "--version"], capture_output=True, text=True, check=True).stdout
    return re.search(r"Version: (3\.\d)", printed)[1]


def wait_until_open(member, release):
    until(lambda: f'apus_way_back_open{{release="{release}"}} 1' in member.metrics(), PATIENCE, "way back",
          despite=OSError, interval=0.2, details=lambda: member.log_text()[-3000:])


def rpc(member, method, request, password=None, timeout=10):
    """Makes one call, such as `KV.Put`. With a password, it logs in as root first."""
    api = protos.load()
    service, name = method.split(".")
    with open_channel(member.endpoint, [("grpc.max_receive_message_length", -1)]) as channel:
        login = api.rpc.AuthenticateRequest(name="root", password=password)
        token = [("token", api.grpc.AuthStub(channel).Authenticate(login, timeout=timeout).token)] if password else []
        return getattr(getattr(api.grpc, f"{service}Stub")(channel), name)(request, timeout=timeout, metadata=token)


class Traffic(Background):
    """While entered, writes values of all sizes, some with leases, and compacts. It remembers what was acknowledged."""

    def __init__(self, members, password=None):
        super().__init__(pause=0.02)
        self.members, self.password, self.messages = members, password, protos.load().rpc
        self.acknowledged = {}

    def step(self, _, number):
        with contextlib.suppress(grpc.RpcError):
            self._write(self.members[number % len(self.members)], number)

    def _write(self, member, number):
        def call(method, request):
            return rpc(member, method, request, self.password, timeout=2)

        key = b"traffic/%x/%d" % (id(self), number)
        value = key.ljust(VALUE_SIZES[number % len(VALUE_SIZES)], b".")
        lease = call("Lease.LeaseGrant", self.messages.LeaseGrantRequest(TTL=3600)).ID if number % 5 == 0 else 0
        revision = call("KV.Put", self.messages.PutRequest(key=key, value=value, lease=lease)).header.revision
        self.acknowledged[key] = (value, lease, revision)
        call("KV.Put", self.messages.PutRequest(key=b"overwritten", value=value))
        if number % 23 == 0:
            call("KV.Compact", self.messages.CompactionRequest(revision=revision))

    def wait_for(self, writes):
        goal = len(self.acknowledged) + writes
        self.wait_until(lambda: len(self.acknowledged) >= goal, PATIENCE)

    def _ask(self, member, method, request):
        return until(lambda: rpc(member, method, request, self.password), PATIENCE, despite=grpc.RpcError, interval=0.2)

    def check(self, members):
        """Each member has every acknowledged write at its revision, with its lease, and all have one hash."""
        for member in members:
            found = self._ask(member, "KV.Range", self.messages.RangeRequest(key=b"traffic/", range_end=b"traffic0"))
            served = {pair.key: (pair.value, pair.lease, pair.mod_revision) for pair in found.kvs}
            assert not [key for key, written in self.acknowledged.items() if served.get(key) != written], member.name
            leases = {lease.ID for lease in self._ask(member, "Lease.LeaseLeases", self.messages.LeaseLeasesRequest()).leases}
            assert {lease for _, lease, _ in self.acknowledged.values()} <= leases | {0}, member.name
        # A request that has timed out may still take effect, and a compaction may still be running.
        until(lambda: len({self._ask(member, "Maintenance.HashKV", self.messages.HashKVRequest()).hash for member in members}) == 1,
              PATIENCE, "equal hashes")


def checks_during_alarms(kind):
    """etcd#22386"""
    printed = subprocess.run([PROGRAMS[kind], "--version"], capture_output=True, text=True, check=True).stdout
    return tuple(map(int, re.search(r"Version: (\d+)\.(\d+)\.(\d+)", printed).groups())) >= (3, 5, 36)
