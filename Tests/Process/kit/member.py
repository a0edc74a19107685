"""One process of Apus or etcd."""

import contextlib
import http.client
import itertools
import json
import os
import pathlib
import re
import signal
import ssl
import subprocess
import urllib.request
import weakref

from . import budgets, crashes
from .paths import PROGRAMS
from .waiting import poll, until

ALL_MEMBERS = weakref.WeakSet()


class Member:
    """One server process with its data folder and ports. Survives kill and restart."""

    def __init__(self, cluster, kind, name, client_port, peer_port, peer_address="127.0.0.1"):
        self.cluster, self.kind, self.name = cluster, kind, name
        # How it is started while its data folder is empty; those that join get their own.
        self.state, self.initial_cluster = "new", None
        self.client_port, self.peer_port = client_port, peer_port
        # Where it listens for others, and what they dial, which leads there.
        self.peer_address = self.peer_host = peer_address
        self.data = cluster.folder / name
        self.log = cluster.folder / f"{name}.log"
        self.process = None
        # The kind of the last process, which a swap does not change, and where its log begins.
        self.started_as, self.started_at = kind, 0
        # Beyond what every member gets; of flags the last one counts.
        # Whoever runs the tests may have clients served by more than one thread, in all of them.
        self.environment = {name: os.environ[name] for name in ("ETCD_IO_THREADS",) if name in os.environ and kind == "apus"}
        if kind == "apus":
            self.environment["GLIBC_TUNABLES"] = "glibc.malloc.tcache_count=1000"  # as unit, image and launcher do
        self.flags = []
        ALL_MEMBERS.add(self)

    @property
    def running(self):
        return self.process is not None and self.process.poll() is None

    @property
    def is_serving(self):
        """Whether it has become ready, and is not paused."""
        return (self.running and self.ready_line in self.log_since_start()
                and "\nState:\tT" not in pathlib.Path(f"/proc/{self.process.pid}/status").read_text())

    @property
    def store_tree(self):
        return self.data / "member" / "store" / "store.lmdb"

    @property
    def endpoint(self):
        return f"127.0.0.1:{self.client_port}"

    @property
    def client_url(self):
        return f"{self.cluster.client_scheme}://{self.endpoint}"

    @property
    def peer_url(self):
        return f"{self.cluster.peer_scheme}://{self.peer_host}:{self.peer_port}"

    @property
    def bootstrap_flags(self):
        return self.cluster.bootstrap_flags or [
            "--initial-cluster", self.initial_cluster or self.cluster.initial_cluster]

    def check_for_crash(self):
        """Runs before each restart and at the end of the cluster, so that every crash fails its test."""
        if self.process and self.started_as == "apus":
            crashes.check(self.name, self.log_since_start(), self.process)

    def check_budgets(self):
        if self.started_as == "apus" and self.is_serving:
            budgets.check(self.name, lambda: self.metrics(timeout=2))

    def process_environment(self):
        """Almost none, as under a supervisor."""
        return {"PATH": "/usr/bin:/bin"} | self.environment

    def further_flags(self):
        return [*self.cluster.flags, *self.flags]

    def start(self):
        self.check_for_crash()
        arguments = [
            *self.cluster.prefix, str(PROGRAMS[self.kind]),
            "--name", self.name, "--data-dir", str(self.data),
            "--listen-client-urls", self.client_url,
            "--advertise-client-urls", self.client_url,
            "--listen-peer-urls", f"{self.cluster.peer_scheme}://{self.peer_address}:{self.peer_port}",
            "--initial-advertise-peer-urls", self.peer_url,
            *self.bootstrap_flags,
            "--initial-cluster-token", self.cluster.token,
            "--initial-cluster-state", self.state,
            *self.further_flags(),
        ]
        if self.kind != "apus":
            arguments += ["--logger", "zap"]
        self.started_as, self.started_at = self.kind, len(self.log_text())
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(arguments, stdout=log, stderr=log, env=self.process_environment())
        return self

    def signal(self, number):
        """Waits for SIGSTOP to take effect, because on a busy machine some threads run on for a while."""
        self.process.send_signal(number)
        if number == signal.SIGSTOP and self.process.returncode is None:
            states = os.WSTOPPED | os.WEXITED | os.WNOHANG | os.WNOWAIT
            # A thread that waits for a hanging disk cannot stop, so a timeout is not an error.
            poll(lambda: os.waitid(os.P_PID, self.process.pid, states), 10, interval=0.001)

    def kill(self):
        if self.process and self.process.poll() is None:
            if self.started_as == "etcd35" and self.cluster.members == [self]:
                # Alone, etcd 3.5.1 acknowledges a write before it is in the WAL (etcd-io/etcd#14370). A linearizable
                # read waits for that WAL write, even if it is then refused for lack of a login.
                self.cluster.ctl("get", "any")
            self.process.kill()
            self.process.wait()

    def stop(self, timeout=15):
        if self.process and self.process.poll() is None:
            self.process.terminate()
            return self.process.wait(timeout)
        return None

    def log_text(self):
        """Everything logged in all its lives."""
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def log_since_start(self):
        return self.log_text()[self.started_at:]

    @property
    def ready_line(self):
        # etcd 3.4 has no such line of its own.
        return "ready to serve client requests" if self.kind == "apus" else "serving client traffic"

    def wait_ready(self, timeout=40, needs=()):
        self.wait_log(self.ready_line, timeout, needs)

    def has_snapshot(self, index):
        """Whether it has saved a snapshot beyond `index`. Until then, a follower that is behind gets entries from the log."""
        return any(int(each) > index for each in re.findall(r'"snapshot-index":(\d+)', self.log_since_start()))

    def wait_snapshot(self, index):
        until(lambda: self.has_snapshot(index), 30, "snapshot")

    def wait_log(self, text, timeout=20, needs=()):
        """Fails at once when this member has ended, or one of those that it `needs`."""
        def is_logged():
            # The log is read afterwards, because a member may write the text just before it exits.
            ended = next((member for member in (self, *needs) if member.process.poll() is not None), None)
            found = text in self.log_since_start()
            assert found or not ended, f"{ended.name} ended with {ended.process.returncode}:\n{ended.log_text()[-3000:]}"
            return found

        until(is_logged, timeout, f"{text!r} from {self.name}", interval=0.02, details=lambda: self.log_text()[-3000:])

    def metrics(self, timeout=10):
        """Its page of metrics. Over TLS nobody's certificate is looked at."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        flags = dict(itertools.pairwise(self.cluster.ctl_flags))
        if "--cert" in flags:
            context.load_cert_chain(flags["--cert"], flags["--key"])
        with urllib.request.urlopen(f"{self.client_url}/metrics", timeout=timeout, context=context) as page:
            try:
                return page.read().decode()
            except http.client.IncompleteRead as error:
                # Callers that poll across a restart expect an OSError, wherever the connection breaks.
                raise ConnectionError(f"{self.name} closed the connection during its metrics") from error

    def metric(self, series):
        """The sum of the metrics that begin like this pattern."""
        values = re.findall(rf"^{series}.* (\S+)$", self.metrics(), re.MULTILINE)
        assert values, f"no metric {series}"
        return sum(map(float, values))

    def raft_index(self, stage):
        """The index of the last entry that is `committed` or `applied`, or None if the member does not serve.
        Unlike `status`, this needs no login, and leaves no trace in the audit log."""
        with contextlib.suppress(OSError, http.client.HTTPException):
            if self.is_serving:
                return self.metric(f"etcd_server_proposals_{stage}_total")
        return None

    def status(self):
        rows = json.loads(self.cluster.ctl("endpoint", "status", "-w", "json",
                                           endpoints=[self.endpoint]).stdout or "[]")
        return rows[0]["Status"] if rows else None
