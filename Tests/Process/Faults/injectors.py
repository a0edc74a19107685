"""A cluster whose processes, links and disks can be made to fail, and which notices crashes by itself."""

import os
import pathlib
import signal
import tempfile

import grpc
from kit import (
    Cluster,
    Crashed,
    Member,
    folder_in_memory,
    free_ports,
    open_channel,
    poll,
    protos,
    shims,
    until,
)
from kit.proxy import ProxyProcess

from .packets import PacketFilter
from .powercut import Disk
from .recovery import job_flags

EIO, ENOSPC = 5, 28


def build_shim(folder):
    return shims.build("faults", folder, "-O2")


class FaultMember(Member):
    """A member that listens behind a proxy, may have a shim preloaded, and counts its lives."""

    incarnation = 0
    stopped_on_purpose = False
    paused = False
    disk_image = None  # what a power cut would leave of its files
    rate = 1  # of its monotonic clock, from its next start on
    flags = ()  # of its own

    @property
    def peer_url(self):
        return f"http://127.0.0.1:{self.cluster.proxy_ports.get(self.name, self.peer_port)}"

    @property
    def rules(self):
        return self.cluster.folder / f"{self.name}.rules"

    @property
    def clock(self):
        return self.cluster.folder / f"{self.name}.clock"

    def process_environment(self):
        environment = {"PATH": "/usr/bin:/bin"}
        if threads := self.environment.get("ETCD_IO_THREADS"):
            environment["ETCD_IO_THREADS"] = threads
        if backtrace := os.environ.get("SWIFT_BACKTRACE"):
            environment["SWIFT_BACKTRACE"] = backtrace
        if self.cluster.shim:
            environment |= {"LD_PRELOAD": str(self.cluster.shim), "FAULT_RULES": str(self.rules)}
        if self.disk_image:
            environment |= {"FAULT_JOURNAL": str(self.disk_image.journal), "FAULT_ROOT": str(self.disk_image.root)}
        if self.cluster.clocked:
            if not self.clock.exists():
                self.set_clock(0)
            environment |= {"FAULT_CLOCK": str(self.clock), "FAULT_RATE": str(self.rate)}
        return environment

    def start(self):
        if self.running:
            return self
        if self.disk_image:
            self.disk_image.drop_torn_record()
        self.incarnation += 1
        super().start()
        self.stopped_on_purpose = False  # only now, as another thread may look for crashes
        return self

    def check_for_crash(self):
        """The failure waits until the end, because a scenario may restart a member from any thread."""
        try:
            super().check_for_crash()
        except Crashed as error:
            self.cluster.crash_reports.append(str(error))

    def further_flags(self):
        """Flags as this kind of server knows them."""
        flags = super().further_flags()
        if self.kind == "apus":
            return flags + (job_flags(self) if self.cluster.has_jobs else [])
        if "--snapshot-catchup-entries" in flags:  # later etcd's
            at = flags.index("--snapshot-catchup-entries")
            del flags[at:at + 2]
        return flags

    def set_clock(self, seconds):
        """By how much the wall clock is ahead."""
        if not self.clock.exists():
            self.clock.write_bytes(bytes(4096))
        with open(self.clock, "r+b") as file:
            file.write(int(seconds * 1e9).to_bytes(8, "little", signed=True))

    def status(self, timeout=0.5):
        """What the member says of itself, or None."""
        api = protos.load()
        with open_channel(self.endpoint) as channel:
            if self.cluster.guard:
                channel = self.cluster.guard.channel(channel, self.endpoint, "root")
            try:
                return api.grpc.MaintenanceStub(channel).Status(api.rpc.StatusRequest(), timeout=timeout)
            except grpc.RpcError:
                return None

    def kill(self):
        self.stopped_on_purpose = True
        self.paused = False
        super().kill()

    def stop(self, timeout=15):
        self.stopped_on_purpose = True
        self.resume()
        return super().stop(timeout)

    def pause(self):
        if self.running:
            self.paused = True
            self.signal(signal.SIGSTOP)

    def resume(self):
        if self.running and self.paused:
            self.signal(signal.SIGCONT)
        self.paused = False

    def disk(self, *rules):
        """Replaces the rules of the shim: (call, path part, action, number, times)."""
        fresh = self.rules.with_suffix(".new")
        fresh.write_text("".join(" ".join(map(str, rule)) + "\n" for rule in rules))
        os.replace(fresh, self.rules)

    def disk_hits(self):
        hits = pathlib.Path(f"{self.rules}.hits")
        return len(hits.read_text().splitlines()) if hits.exists() else 0


class FaultCluster(Cluster):
    """`proxied`, `shimmed`, `clocked` and `powered` say what can be made to fail: links, file calls, clocks, and
    the power of each machine."""

    has_jobs = False  # an audit log, a backup and the way back

    def __init__(self, size=3, flags=(), proxied=False, shimmed=False, clocked=False, powered=False,
                 kinds=("apus",), has_learner=False):
        self.proxy_ports = {}
        self.guard = None  # of a cluster that asks its clients who they are
        self.clocked, self.powered = clocked, powered
        if powered:  # what counts as durable is in the journal
            tempfile.tempdir = folder_in_memory()
        if set(kinds) == {"apus"}:  # Runs are short, and their faults should still meet many commits of the store.
            flags = ["--backend-batch-interval=500ms", *flags]
        try:
            super().__init__((), flags)
        finally:
            tempfile.tempdir = None
        ports = free_ports(3 * (size + has_learner))
        self.planned = [FaultMember(self, kinds[n % len(kinds)] if n < size else "apus", f"m{n + 1}", ports[3 * n], ports[3 * n + 1])
                        for n in range(size + has_learner)]
        self.members = self.planned[:size]
        self.learner = self.planned[-1] if has_learner else None
        if proxied:
            self.proxy_ports = {m.name: ports[3 * n + 2] for n, m in enumerate(self.planned)}
        self.initial_cluster = ",".join(f"{m.name}={m.peer_url}" for m in self.members)
        self.shim = build_shim(self.folder) if shimmed or clocked or powered else None
        for member in self.planned:
            self.give_disk(member)
        self.proxy, self.ids = None, {}
        # Not of the proxies' ports, but of those behind them: each packet is looked at once.
        self.packets = PacketFilter([m.peer_port for m in self.planned])
        self.crashes = []  # (member name, exit code, end of its log)
        self.crash_reports = []

    def give_disk(self, member):
        if self.powered:
            root = self.folder / f"{member.name}.disk"
            root.mkdir()
            member.data = root / "data"
            # Go calls the kernel without libc: nobody sees what a member of etcd has synced.
            member.disk_image = Disk(root) if member.kind == "apus" else None

    def new_member(self, kind, name):
        member = FaultMember(self, kind, name, *free_ports(2))
        self.give_disk(member)
        return member

    def start(self):
        if self.proxy_ports and not self.proxy:
            self.proxy = ProxyProcess({m.name: [self.proxy_ports[m.name], m.peer_port] for m in self.planned})
        super().start()
        if self.learner:
            self.learner.flags = ["--serving-learner"]
            self.join(self.learner, learner=True).wait_ready()
        self.learn_ids()
        return self

    def learn_ids(self):
        """The proxies know a sender by its member ID, which changes when it rejoins."""
        if self.proxy:
            statuses = {m.name: m.status(5) for m in self.members}
            self.ids |= {str(status.header.member_id): name for name, status in statuses.items() if status}
            self.proxy.command(names=self.ids)

    def __exit__(self, *details):
        try:
            super().__exit__(*details)
        finally:
            self.packets.clear()
            if self.proxy:
                self.proxy.close()
        if self.crash_reports:
            raise Crashed("\n".join(self.crash_reports))

    def links(self, rules, reset_on_heal=False):
        """Sets the rules of all directed links: {(source name, target name): rule}. None heals."""
        return self.proxy.command(rules=[[*pair, rule] for pair, rule in (rules or {}).items()],
                                  reset_on_heal=reset_on_heal)

    def leader_now(self, within=3):
        """The leader if one is to be found soon, else None. Asks only members that can answer."""
        def leads(member):
            status = member.running and not member.paused and member.status()
            return status and status.leader == status.header.member_id

        return poll(lambda: next(filter(leads, self.members), None), within, interval=0.1)

    def leader(self, timeout=15):
        return until(self.leader_now, timeout, "leader")

    def note_crashes(self):
        """Members that ended though nobody ended them. Each end is noted once."""
        for member in list(self.members):
            if not member.running and not member.stopped_on_purpose:
                member.stopped_on_purpose = True
                self.crashes.append((member.name, member.process.returncode, member.log_text()[-2000:]))
