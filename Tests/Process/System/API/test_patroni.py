"""Debian's Patroni keeps a pair of PostgreSQL servers on an Apus cluster, over the JSON gateway, and fails over."""

import glob
import json
import os
import pathlib
import pwd
import shutil
import signal
import subprocess
import tempfile
import time

import pytest
from kit import Cluster, free_ports, programs, until
from kit.certificates import Authority
from kit.users import enable

pytestmark = pytest.mark.extended

CONFIGURATION = """
scope: pair
name: {name}
restapi: {{listen: "127.0.0.1:{rest}", connect_address: "127.0.0.1:{rest}"}}
etcd3: {etcd}
bootstrap:
  dcs: {{ttl: 20, loop_wait: 2, retry_timeout: 3, maximum_lag_on_failover: 1048576}}
  initdb: [{{encoding: UTF8}}, data-checksums]
  pg_hba: ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust", "local all all trust"]
postgresql:
  listen: "127.0.0.1:{port}"
  connect_address: "127.0.0.1:{port}"
  data_dir: "{folder}/{name}"
  bin_dir: "{tools}"
  parameters: {{unix_socket_directories: "{folder}", shared_buffers: 16MB, max_connections: 20}}
  authentication:
    superuser: {{username: postgres}}
    replication: {{username: replicator, password: x}}
    rewind: {{username: rewinder, password: x}}
"""


class Node:
    """One Patroni with its PostgreSQL."""

    def __init__(self, folder, name, etcd):
        self.folder, self.name = folder, name
        self.tools = max(glob.glob("/usr/lib/postgresql/*/bin"))
        self.port, self.rest = free_ports(2)
        self.file = folder / f"{name}.yml"
        self.file.write_text(CONFIGURATION.format(
            name=name, rest=self.rest, port=self.port, etcd=json.dumps(etcd), folder=folder, tools=self.tools))
        self.process = None

    def start(self):
        command = [shutil.which("patroni"), str(self.file)]
        if os.geteuid() == 0:
            command = ["runuser", "-u", "postgres", "--", *command]
        with open(self.folder / f"{self.name}.log", "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)

    def postmaster(self):
        try:
            return int((self.folder / self.name / "postmaster.pid").read_text().split()[0])
        except (OSError, ValueError, IndexError):
            return None

    def kill(self, number=signal.SIGKILL):
        """Ends both at once, as when the machine dies."""
        if self.process:
            postmaster = self.postmaster()
            # The session was made for this Patroni alone.
            for end in (lambda: os.killpg(self.process.pid, number), lambda: postmaster and os.kill(postmaster, number)):
                try:
                    end()
                except ProcessLookupError:
                    pass
            self.process.wait(20)
            self.process = None

    def sql(self, text):
        done = subprocess.run(
            [f"{self.tools}/psql", "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", "-At", "-c", text],
            capture_output=True, text=True, timeout=15, check=False)
        return done.stdout.strip() if done.returncode == 0 else None


def wait(what, seconds, condition):
    return until(condition, seconds, what, interval=0.3)


def secured_cluster(folder):
    """A cluster that requires client certificates, and Patroni's settings for it. All certificates have a common name."""
    authority = Authority(folder / "pki")
    for name in ("server", "root", "patroni"):
        authority.sign(name)
    certificate, key = authority.pair("patroni")
    shutil.chown(key, folder.stat().st_uid)
    flags = [*authority.server_flags("server"), "--trusted-ca-file", authority.root, "--client-cert-auth", "--auth-legacy-calls=member-list"]
    settings = {"protocol": "https", "cacert": authority.root, "cert": certificate, "key": key, "username": "app", "password": "pw"}
    return Cluster(client_scheme="https", flags=flags, ctl_flags=authority.ctl_flags("root")), settings


@pytest.mark.parametrize("is_secured", [False, True], ids=["plain", "secured"])
def test_patroni_fails_over(is_secured):
    programs.install_packages("patroni", "postgresql", "python3-etcd", "python3-idna")
    folder = pathlib.Path(tempfile.mkdtemp(prefix="apus-patroni-"))
    folder.chmod(0o755)
    if os.geteuid() == 0:
        shutil.chown(folder, pwd.getpwnam("postgres").pw_uid)
    cluster, settings = secured_cluster(folder) if is_secured else (Cluster(), {})
    with cluster:
        if is_secured:
            enable(cluster)
            cluster.ctl("role", "grant-permission", "app", "readwrite", "/service/", "--prefix", check=True)
        settings["hosts"] = ",".join(cluster.endpoints)
        nodes = [Node(folder, name, settings) for name in ("one", "two")]
        try:
            primary = lambda: next((node for node in nodes if node.sql("select not pg_is_in_recovery()") == "t"), None)
            nodes[0].start()
            first = wait("primary", 60, primary)
            nodes[1].start()
            second = nodes[1] if first is nodes[0] else nodes[0]
            wait("replica", 60, lambda: second.sql("select pg_is_in_recovery()") == "t")
            first.sql("create table kept (n int)")
            assert first.sql("insert into kept values (1)") is not None
            wait("replication", 20, lambda: second.sql("select n from kept") == "1")
            leader = json.loads(cluster.ctl("get", "/service/pair/leader", "-w", "json").stdout)
            assert leader["count"] == 1 and leader["kvs"][0].get("lease")

            # The primary dies, and with it the member of the cluster that leads.
            cluster.leader().kill()
            first.kill()
            killed = time.monotonic()
            wait("failover", 60, lambda: primary() is second)
            print(f"failover took {time.monotonic() - killed:.1f} s")
            assert second.sql("insert into kept values (2)") is not None

            # What died comes back as a replica of the new primary.
            first.start()
            wait("return of the old primary", 90, lambda: first.sql("select count(*) from kept") == "2"
                 and first.sql("select pg_is_in_recovery()") == "t")
        except BaseException:
            for node in nodes:
                print((folder / f"{node.name}.log").read_text()[-3000:])
            raise
        finally:
            for node in nodes:
                node.kill()
            shutil.rmtree(folder, ignore_errors=True)
