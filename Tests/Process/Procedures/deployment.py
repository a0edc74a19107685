"""A supervised cluster, the data that it should hold, and the actions of which procedures consist."""

import base64
import contextlib
import http.client
import itertools
import json
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import kit
from kit import Cluster, Member
from kit.ports import free_ports

FORCE = "--force-new-cluster"
# All in seconds. Only a run that fails waits for the whole timeout.
TIMEOUT = float(os.environ.get("APUS_PROCEDURE_TIMEOUT", "90"))
REQUEST_TIMEOUT = 2
RESTART_DELAY = 1
STOP_TIMEOUT = 3
OBSERVATION = 2

Data = dict[str, str]


class Failure(AssertionError):
    """The procedure has not ended well."""


class WrongData(Failure):
    """A member has served data other than what was acknowledged."""


class NotYet(Exception):
    """A request or a check has failed in a way that may pass."""


@dataclass
class Backup:
    file: Path
    data: Data


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


def call(member: Member, method: str, **request: Any) -> Any:
    """Sends one request to the JSON gateway, which costs much less than starting etcdctl."""
    try:
        with contextlib.closing(http.client.HTTPConnection(member.endpoint, timeout=REQUEST_TIMEOUT)) as connection:
            connection.request("POST", f"/v3/{method}", json.dumps(request))
            response = connection.getresponse()
            body = response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        raise NotYet(f"{method} at {member.data.name}: {error}") from error
    if response.status != 200:
        raise NotYet(f"{method} at {member.data.name}: {body.strip()[:200]}")
    return json.loads(body)


def read(member: Member) -> Data:
    """Returns the member's data, by a linearizable read."""
    response = call(member, "kv/range", key=encode("data/"), range_end=encode("data0"))
    return {decode(pair["key"]): decode(pair["value"]) for pair in response.get("kvs", [])}


def membership(member: Member) -> dict[str, Any]:
    """Returns the current members by their peer URLs."""
    read(member)  # The list is local, so the member must first catch up.
    return {each["peerURLs"][0]: each for each in call(member, "cluster/member/list")["members"]}


def member_list(members: Iterable[Member]) -> str:
    return ",".join(f"{member.name}={member.peer_url}" for member in members)


def copy_directory(source: Path, target: Path) -> None:
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


class Deployment(Cluster):
    """Begins without members. One thread drives it, and restarts exited members whenever it waits."""

    def __init__(self, kind: str, timeout: float = TIMEOUT) -> None:
        super().__init__(kinds=(), flags=["--heartbeat-interval=50", "--election-timeout=500"])
        self.kind, self.timeout = kind, timeout
        self.data: Data = {}
        self.environment: dict[str, str] = {}
        self.numbers = itertools.count(1)
        # The members that should be running, each with the earliest time of its next restart.
        self.supervised: dict[Member, float] = {}

    # Processes and disks

    def host(self, name: str) -> Member:
        """Returns a new host that is outside the cluster and lists only itself."""
        member = self.new_member(self.kind, name)
        self.configure(member, [member])
        self.former.append(member)
        return member

    def others(self, member: Member) -> list[Member]:
        return [each for each in self.members if each is not member]

    def unique(self, prefix: str) -> str:
        return f"{prefix}-{next(self.numbers)}"

    def configure(self, member: Member, members: list[Member], state: str = "new") -> None:
        """Rewrites the member's flags. Until then, it keeps its old token and list across restarts."""
        member.initial_cluster, member.state = member_list(members), state
        member.flags = [f"--initial-cluster-token={self.token}"]

    def readdress(self, member: Member) -> None:
        member.client_port, member.peer_port = free_ports(2)

    def boot(self, *members: Member) -> None:
        for member in members:
            member.environment |= self.environment
            member.start()
            self.supervised[member] = time.monotonic() + RESTART_DELAY

    def boot_early(self, member: Member) -> None:
        """Gives a member time to act alone. It may serve, exit or wait for its peers."""
        self.boot(member)
        self.retry(lambda: self.require(bool(member.log_since_start()), f"{member.name} logs nothing"))
        kit.poll(lambda: member.process.poll() is not None or [read(member)], OBSERVATION, despite=NotYet)

    def crash(self, *members: Member) -> None:
        for member in members:
            self.supervised.pop(member, None)
            member.kill()

    def shut_down(self, member: Member) -> None:
        """Sends SIGTERM and then, like a supervisor, SIGKILL."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            member.stop(STOP_TIMEOUT)
        self.crash(member)

    def wipe(self, *members: Member) -> None:
        self.crash(*members)
        for member in members:
            if member.data.exists():
                shutil.rmtree(member.data)

    def retry(self, action: Callable[[], Any]) -> Any:
        """Repeats an action until it does not raise NotYet, and returns its result."""
        def attempt() -> list[Any]:
            for member, due in list(self.supervised.items()):
                if member.process.poll() is not None and time.monotonic() >= due:
                    self.boot(member)
            return [action()]

        try:
            return kit.until(attempt, self.timeout, despite=NotYet, interval=0.1)[0]
        except (NotYet, kit.TimedOut) as error:
            raise Failure(f"after {self.timeout:g} s: {error}") from None

    @staticmethod
    def require(condition: bool, complaint: str) -> None:
        if not condition:
            raise NotYet(complaint)

    def open_way_back(self) -> None:
        """Brings a cluster of Apus to version 3.5, as the manual describes."""
        if "ETCD_COMPATIBLE_WITH" not in self.environment:
            self.environment["ETCD_COMPATIBLE_WITH"] = "auto"
            for member in self.members:
                self.shut_down(member)
                self.boot(member)
                self.expect(member, self.data)

        def lower() -> None:
            for version in ("3.6", "3.5"):
                with contextlib.suppress(NotYet):
                    call(self.members[0], "maintenance/downgrade", action="ENABLE", version=version)
            stored = {call(member, "maintenance/status")["storageVersion"] for member in self.members}
            self.require(stored == {"3.5.0"}, f"the storage versions are {stored}")

        self.retry(lower)

    # Membership. A request that timed out may have taken effect, so each attempt begins with the list.

    def join(self, member: Member, role: str = "learner") -> None:
        """Empties a host, and makes it a voting member."""
        contact = self.members[0]

        def add() -> None:
            if member.peer_url not in membership(contact):
                call(contact, "cluster/member/add", peerURLs=[member.peer_url], isLearner=role == "learner")

        def add_second_voter() -> None:
            # The addition ends the quorum until the member starts, so only the local list is available.
            if len(call(contact, "cluster/member/list")["members"]) == 1:
                add()

        def promote() -> None:
            record = membership(contact).get(member.peer_url, {})
            if record.get("isLearner"):
                call(contact, "cluster/member/promote", ID=record["ID"])

        self.wipe(member)
        self.retry(add_second_voter if role == "voter" and len(self.members) == 1 else add)
        self.members.append(member)
        self.configure(member, self.members, "existing")
        self.boot(member)
        self.retry(promote)
        self.expect(member, self.data)

    def expel(self, member: Member) -> None:
        """Removes a member from the cluster, and leaves its process alone."""
        def remove() -> None:
            if record := membership(self.members[0]).get(member.peer_url):
                call(self.members[0], "cluster/member/remove", ID=record["ID"])

        self.members.remove(member)
        self.retry(remove)

    def announce_address(self, member: Member, old_url: str, contact: Member) -> None:
        def update() -> None:
            if record := membership(contact).get(old_url):
                call(contact, "cluster/member/update", ID=record["ID"], peerURLs=[member.peer_url])

        self.retry(update)

    # Backups

    def back_up(self, member: Member) -> Backup:
        file = self.folder / self.unique("backup")

        def save() -> None:
            done = self.ctl("--command-timeout=20s", "snapshot", "save", str(file),
                            endpoints=[member.endpoint], timeout=TIMEOUT)
            self.require(done.returncode == 0, f"snapshot save at {member.name}: {done.stderr[-200:]}")

        self.retry(save)
        return Backup(file, dict(self.data))

    def restore(self, member: Member, backup: Backup, members: list[Member], tool: str = "etcdutl", token: str | None = None) -> None:
        """Replaces a member's data directory. The tool is `etcdutl`, which installers bring along, or the server's `own`."""
        program = kit.APUSUTL if (self.kind, tool) == ("apus", "own") else kit.ETCDUTL
        if self.kind in kit.RELEASES:
            program = kit.RELEASES[self.kind] / "etcdutl"
        self.wipe(member)
        self.configure(member, members)
        done = subprocess.run(
            [program, "snapshot", "restore", backup.file, "--name", member.name, "--data-dir", member.data,
             "--initial-cluster", member_list(members), "--initial-cluster-token", self.token if token is None else token,
             "--initial-advertise-peer-urls", member.peer_url],
            capture_output=True, text=True, timeout=TIMEOUT, env={}, check=False)
        if done.returncode:
            raise Failure(f"{program.name} cannot restore {member.name}: {done.stderr[-500:]}")

    # Checks

    def put(self, member: Member, data: Data) -> None:
        puts = [{"request_put": {"key": encode(key), "value": encode(value)}} for key, value in data.items()]
        for first in range(0, len(puts), 100):
            self.retry(lambda: call(member, "kv/txn", success=puts[first:first + 100]))

    def expect(self, member: Member, data: Data) -> None:
        """Waits until the member serves. Wrong data fails at once, because a client would have acted on it."""
        served = self.retry(lambda: read(member))
        if served != data:
            raise WrongData(f"{member.data.name} serves wrong data: {len(data.items() - served.items())} of {len(data)} "
                            f"keys are missing, and {len(served.items() - data.items())} are unexpected")

    def verify(self, members: list[Member] | None = None) -> None:
        """Checks that each member accepts a write, serves all data, and lists the right voters."""
        members = members or self.members
        for member in members:
            key = self.unique("data/key")
            pair = {key: f"<value of {key}>"}
            self.put(member, pair)
            self.data |= pair
        # A forced etcd drops the entries after the commit index in its WAL, which only a later write updates.
        self.put(members[0], {"probe": "1"})
        for member in members:
            self.expect(member, self.data)
            listed = self.retry(lambda: membership(member))
            voters = {url for url, record in listed.items() if not record.get("isLearner")}
            if voters != {each.peer_url for each in self.members}:
                raise Failure(f"{member.name} lists the voters {sorted(voters)} instead of {member_list(self.members)}")

    def observe(self, members: list[Member] | None = None) -> None:
        """Checks that the members keep serving beside a stale process. This takes a fixed time of several
        election timeouts, because no event shows that nothing is going to happen."""
        self.verify(members)
        kit.poll(lambda: self.put((members or self.members)[0], {"probe": "1"}), OBSERVATION, interval=0.25)
        self.verify(members)

    def lost_keys(self) -> set[str]:
        """Returns the acknowledged keys that no running member returns and no data directory contains."""
        lost = dict(self.data)
        for member in self.supervised:
            with contextlib.suppress(NotYet):
                lost = dict(lost.items() - read(member).items())
        self.crash(*self.supervised)
        for member in self.former:
            for file in member.data.rglob("*"):
                if lost and file.is_file():
                    content = file.read_bytes()
                    lost = {key: value for key, value in lost.items() if value.encode() not in content}
        return set(lost)
