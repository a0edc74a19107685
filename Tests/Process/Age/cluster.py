"""A cluster with every feature that has a periodic job."""

import contextlib
import ssl
import time

from kit import Cluster, s3_servers
from kit.backups import backup
from kit.certificates import Authority, peer_flags

from . import bucket
from .instruments import Instruments

HOUR = 3600
EVENTS_MAX = 1000
# The members judge certificates by their fast clock, so these must outlast the longest soak.
CERTIFICATE_DAYS = 3650
BACKUP = f"s3://{s3_servers.BUCKET}/age"
JOBS = ["saved snapshot", "updated etcd's database", "finished scrubbing", "finished compaction hash check",
        "finished peer corruption check", "archived a full snapshot", "starting auto periodic compaction"]
FLAGS = [
    "--bcrypt-cost=4", "--unsafe-no-fsync", "--enable-pprof", "--metrics=extensive", "--strict-reconfig-check=false", "--compatible-with=3.7",
    "--heartbeat-interval=50", "--election-timeout=5000",
    # Whatever is kept on purpose reaches its limit early. The Raft log still holds a round, because a snapshot has no tokens.
    "--snapshot-count=20", "--snapshot-catchup-entries=150", "--max-wals=2", "--backup-retention=3h",
    # Jobs that count ticks do not notice a leap of the clock.
    "--watch-progress-notify-interval=1s", "--scrub-interval=5s", "--hash-check-interval=5s", "--corrupt-check-time=5s",
    "--feature-gates=CompactHashCheck=true,LeaseCheckpoint=true", "--compact-hash-check-time=5s",
    "--auto-compaction-retention=1h", "--backup-snapshot-interval=1h", f"--backup-to={BACKUP}"]


class FullCluster(Cluster):
    """Has mutual TLS, a backup to a mock of S3, and the way back to etcd."""

    def __init__(self, peer_scheme="http"):
        super().__init__(client_scheme="https", peer_scheme=peer_scheme)
        self.authority = Authority(self.folder / "pki", days=CERTIFICATE_DAYS)
        for name, common_name in ("server", "server"), ("root", "root"), ("client", ""):
            self.authority.sign(name, common_name=common_name, days=CERTIFICATE_DAYS)
        self.tls, self.tls_for_http2 = self.context("http/1.1"), self.context("h2")
        self.ctl_flags = self.authority.ctl_flags("client")
        self.objects, self.s3_requests, self.services = {}, bucket.Requests(), contextlib.ExitStack()
        endpoint = self.services.enter_context(s3_servers.serving(bucket.handler(self.objects, self.time, self.s3_requests)))
        self.s3_settings = s3_servers.KEYS | {"ETCD_BACKUP_S3_ENDPOINT": endpoint, "AWS_EC2_METADATA_DISABLED": "true"}
        self.flags = [*FLAGS, *self.authority.server_flags("server"), f"--trusted-ca-file={self.authority.root}", "--client-cert-auth",
                      *(peer_flags(self.authority) if peer_scheme == "https" else [])]
        for member in self.members:
            member.environment |= self.s3_settings

    def __exit__(self, *details):
        with self.services:
            super().__exit__(*details)

    def context(self, protocol):
        context = ssl.create_default_context(cafile=self.authority.root)
        context.load_cert_chain(*self.authority.pair("client"))
        context.set_alpn_protocols([protocol])
        return context

    def time(self):
        return time.time()

    def check_data(self, calls):
        call = calls.connections[0]
        call.log_in()
        revision, hashes = call("KV.Put", key=b"last").header.revision, set()
        for each in calls.connections:
            each.token = call.token
            each("KV.Range", key=b"last")
            hashes.add(each("Maintenance.HashKV", revision=revision).hash)
        assert len(hashes) == 1, hashes
        done = backup("verify", BACKUP, environment=self.s3_settings)
        assert done.returncode == 0, done


class AgeingCluster(FullCluster):
    """Runs under the instruments."""

    def __init__(self, peer_scheme="http"):
        super().__init__(peer_scheme)
        self.instruments = Instruments(self.folder)
        for member in self.members:
            member.environment |= self.instruments.environment

    def time(self):
        return self.instruments.time()

    def pass_an_hour(self):
        self.instruments.leap(HOUR)
        time.sleep(0.15)

    def jobs(self):
        """How often each periodic job that logs a line has run, on all members together."""
        logs = "".join(member.log_text() for member in self.members)
        return {job: logs.count(job) for job in JOBS}

    def measure(self):
        figures = self.instruments.measure({member.name: (member.process.pid, member.data) for member in self.members})
        # Each leap of the clock is an event, whose text takes a block until the member's list of events is full.
        for member in self.members:
            figures[member.name, "blocks"] -= min(EVENTS_MAX, member.log_since_start().count('"logger":"events"'))
        return figures
