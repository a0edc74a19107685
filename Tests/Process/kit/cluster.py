"""Clusters of real processes, Apus and etcd alike, on loopback ports of their own."""

import json
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile

from . import logs
from .member import Member
from .paths import ETCDCTL
from .ports import free_ports
from .waiting import until


class Cluster:
    """Members that know each other. Use as a context manager: nothing is left running."""

    def __init__(self, kinds=("apus", "apus", "apus"), flags=(), token="test",
                 client_scheme="http", peer_scheme="http", ctl_flags=(), peer_addresses=None, parent_folder=None):
        self.client_scheme, self.peer_scheme = client_scheme, peer_scheme
        self.ctl_flags = list(ctl_flags)
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="apus-test-", dir=parent_folder))
        self.flags, self.token = list(flags), token
        # What comes before a member's program, and what replaces the names of all members.
        self.prefix, self.bootstrap_flags = [], []
        self.former = []
        ports = free_ports(2 * len(kinds))
        self.members = [
            Member(self, kind, f"m{index + 1}", ports[2 * index], ports[2 * index + 1], address)
            for index, (kind, address) in enumerate(zip(kinds, peer_addresses or ["127.0.0.1"] * len(kinds)))
        ]
        self.initial_cluster = ",".join(f"{m.name}={m.peer_url}" for m in self.members)

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            self._destroy()
            raise

    def __exit__(self, failure=None, *_):
        try:
            if not failure:
                for member in self.members:
                    member.check_budgets()
        finally:
            self._destroy()

    def _destroy(self):
        for member in self.members + self.former:
            if member.process and member.process.poll() is None:
                member.process.send_signal(signal.SIGCONT)
                member.kill()
        try:
            for member in self.members + self.former:
                member.check_for_crash()
        finally:
            logs.keep(self.folder)
            if not os.environ.get("APUS_KEEP"):
                shutil.rmtree(self.folder, ignore_errors=True)

    def start(self):
        for member in self.members:
            member.start()
        for member in self.members:
            member.wait_ready(needs=self.members)
        return self

    @property
    def endpoints(self):
        return [member.endpoint for member in self.members]

    def ctl(self, *arguments, endpoints=None, version="3.5", stdin=None, timeout=30, check=False):
        """Runs a stock etcdctl."""
        command = [str(ETCDCTL[version]), "--endpoints", ",".join(endpoints or self.endpoints),
                   *self.ctl_flags, *arguments]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True,
                              timeout=timeout, env={"PATH": "/usr/bin:/bin", "ETCDCTL_API": "3"}, check=False)
        if check and done.returncode != 0:
            raise AssertionError(f"{command}: {done.returncode}\n{done.stdout}\n{done.stderr}")
        return done

    def ctl_despite(self, refusals, *arguments, timeout=20, **options):
        """Repeats a command until it succeeds. Fails at once on an error that contains none of the `refusals`."""
        done = None

        def succeeds():
            nonlocal done
            done = self.ctl(*arguments, **options)
            assert done.returncode == 0 or any(each in done.stderr for each in refusals), done
            return done.returncode == 0

        until(succeeds, timeout, "success", interval=0.3, details=lambda: done)
        return done

    def wait_applied(self, timeout=60):
        """Waits until each member that serves has applied all that any of them has committed. A response shows only
        that one member has applied a change, so every function that changes the cluster calls this."""
        committed = {member: index for member in self.members if (index := member.raft_index("committed")) is not None}
        goal = max(committed.values(), default=0)
        for member in committed:
            until(lambda: (index := member.raft_index("applied")) is None or index >= goal, timeout, f"entry {goal:.0f} at {member.name}")

    def new_member(self, kind, name):
        """A member that is not part of the cluster yet."""
        return Member(self, kind, name, *free_ports(2))

    def add(self, kind, name, *, flags=(), **options):
        """Joins a new member that has `flags` beyond the cluster's."""
        member = self.new_member(kind, name)
        member.flags = [*member.flags, *flags]
        return self.join(member, **options)

    def join(self, member, *, learner=False, endpoints=None, timeout=20, version="3.5"):
        """Announces a member with `member add`, and starts it as the answer says."""
        flags = ["--learner"] if learner else []
        # After a restart, and always for etcd, members count as healthy once they have been connected for 5 s.
        done = self.ctl_despite(["unhealthy cluster", "not enough started", "too many learner"],
                                "--command-timeout=15s", "member", "add", member.name, f"--peer-urls={member.peer_url}", *flags,
                                endpoints=endpoints, version=version, timeout=timeout)
        told = dict(line.split("=", 1) for line in done.stdout.splitlines() if line.startswith("ETCD_"))
        member.state = told["ETCD_INITIAL_CLUSTER_STATE"].strip('"')
        member.initial_cluster = told["ETCD_INITIAL_CLUSTER"].strip('"')
        self.wait_applied()
        self.members.append(member)
        member.start()
        return member

    def listed(self, endpoints=None):
        """Members by name, as the cluster lists them; those that never started by their peer URL."""
        done = self.ctl("member", "list", "-w", "json", endpoints=endpoints, check=True)
        return {each.get("name") or each["peerURLs"][0]: each for each in json.loads(done.stdout)["members"]}

    def remove(self, name, *, endpoints=None, timeout=20):
        """Removes a member with `member remove`. Its process is not touched."""
        member_id = self.listed(endpoints)[name]["ID"]
        self.ctl_despite(["unhealthy cluster"], "--command-timeout=15s", "member", "remove", f"{member_id:x}",
                         endpoints=endpoints, timeout=timeout)
        gone = next((m for m in self.members if m.name == name), None)
        self.members = [m for m in self.members if m is not gone]
        if gone:
            self.former.append(gone)
        self.wait_applied()
        return gone

    def promote(self, name, timeout=20):
        """Makes a learner a voter as soon as it is in sync."""
        voters = [member.endpoint for member in self.members if member.name != name]
        self.ctl_despite(["in sync"], "member", "promote", f"{self.listed(voters)[name]['ID']:x}", endpoints=voters, timeout=timeout)
        self.wait_applied()
        # It refuses calls until it has heard of its promotion.
        own = [member.endpoint for member in self.members if member.name == name]
        until(lambda: self.ctl("member", "list", endpoints=own).returncode == 0, what="promotion")

    def move_leader(self, member):
        if (leader := self.leader()) is not member:
            self.ctl("move-leader", f"{member.status()['header']['member_id']:x}", endpoints=[leader.endpoint], check=True)
            self.wait_applied()

    def leader(self, timeout=15):
        """The member that leads, once there is one that all reachable members agree on."""
        def leads(member):
            status = member.process.poll() is None and member.status()
            return status and status.get("leader") == status["header"]["member_id"]

        return until(lambda: next(filter(leads, self.members), None), timeout, "leader", interval=0.1)

    def followers(self):
        leader = self.leader()
        return [member for member in self.members if member is not leader]
