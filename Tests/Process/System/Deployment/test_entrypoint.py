"""The image's entry point without a container. test_image.py covers what needs the image's mounts."""

import contextlib
import os
import signal
import subprocess

import pytest
from kit import BUILD, ETCDCTL, ROOT, crashes, until
from kit.ports import free_ports

pytestmark = pytest.mark.skipif(any(map(os.path.exists, ("/bitnami", "/opt/bitnami", "/var/lib/apus"))),
                                reason="this machine has a directory that the entry point would use")


class Entry:
    """Runs the entry point in a folder, on ports of its own."""

    def __init__(self, folder):
        self.folder, self.log = folder, folder / "log"
        self.url, self.peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))

    @contextlib.contextmanager
    def run(self, *command, **variables):
        environment = {"PATH": f"{BUILD}:/usr/bin:/bin", "ETCD_LISTEN_CLIENT_URLS": self.url, "ETCD_BCRYPT_COST": "4",
                       "ETCD_ADVERTISE_CLIENT_URLS": self.url, "ETCD_LISTEN_PEER_URLS": self.peer} | variables
        with open(self.log, "wb") as log:
            process = subprocess.Popen(["sh", ROOT / "packaging" / "image" / "entrypoint", *command], cwd=self.folder,
                                       env=environment, stdout=log, stderr=log, start_new_session=True)
        try:
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            crashes.check("the entry point", self.log.read_text(errors="replace"), process)

    @contextlib.contextmanager
    def serve(self, *command, **variables):
        with self.run(*command, **variables) as process:
            until(lambda: "ready to serve client requests" in self.log.read_text() or process.poll() is not None, 60)
            assert process.poll() is None, self.log.read_text()
            yield

    def ctl(self, *words):
        done = subprocess.run([ETCDCTL["3.5"], "--endpoints", self.url, *words], capture_output=True, text=True, timeout=30, check=False)
        return done.stdout + done.stderr

    def assert_protected(self, password):
        assert "user name is empty" in self.ctl("get", "k")
        assert self.ctl("--user", f"root:{password}", "put", "probe", "v") == "OK\n"


@pytest.fixture
def entry(tmp_path):
    return Entry(tmp_path)


@pytest.mark.parametrize("command, variables, reason", [
    ([], {"ALLOW_NONE_AUTHENTICATION": "no"}, "requires ETCD_ROOT_PASSWORD"),
    (["etcd", "--name=a"], {"ALLOW_NONE_AUTHENTICATION": "False"}, "requires ETCD_ROOT_PASSWORD"),
    ([], {"ETCD_ROOT_PASSWORD": ""}, "is empty"),
    ([], {"ETCD_ROOT_PASSWORD_FILE": "/dev/null"}, "is empty"),
    ([], {"ETCD_ROOT_PASSWORD_FILE": "missing"}, "cannot read"),
    ([], {"ETCD_CONF_FILE": "/etc/etcd.yaml"}, "cannot be changed"),
    ([], {"ETCD_AUTO_TLS": "true"}, "no https URL"),
    ([], {"ETCD_AUTO_TLS": "true", "ETCD_ROOT_PASSWORD": "pw"}, "no https URL"),
])
def test_a_setting_that_cannot_be_applied_is_refused(entry, command, variables, reason):
    with entry.run(*command, **variables) as process:
        assert process.wait(30) == 1
    assert reason in entry.log.read_text()


def test_a_password_protects_the_data_that_exists(entry):
    """Whatever the member is called, however it is started, and even if a user root exists."""
    with entry.serve(ETCD_NAME="n1"):
        entry.ctl("put", "k", "earlier")
        entry.ctl("user", "add", "root:old")
    (entry.folder / "password").write_bytes(b"\xef\xbb\xbfa \\n:b\r\n")
    variables = {"ETCD_ROOT_PASSWORD_FILE": "password", "ETCDCTL_USER": "other:x", "TMPDIR": "/missing"}
    with entry.serve("etcd", "--name=n1", **variables):
        entry.assert_protected("a \\n:b")
        assert entry.ctl("--user", "root:a \\n:b", "get", "k") == "k\nearlier\n"
    with entry.serve(ETCD_NAME="n1", ETCD_ROOT_PASSWORD="changed"):
        assert "keeps its password" in entry.log.read_text()
        assert "Disabled" in entry.ctl("--user", "root:a \\n:b", "auth", "disable")
    with entry.serve(ETCD_NAME="n1", ETCD_ROOT_PASSWORD="changed"):
        entry.assert_protected("changed")


def test_a_password_with_a_configuration_file(entry):
    (entry.folder / "etcd.yaml").write_text(
        f"data-dir: data\nlisten-client-urls: {entry.url}\nlisten-peer-urls: {entry.peer}\nbcrypt-cost: 4\n")
    with entry.serve(ETCD_CONFIG_FILE="etcd.yaml", ETCD_ROOT_PASSWORD="pw"):
        entry.assert_protected("pw")
    assert (entry.folder / "data" / "member").is_dir()


def test_a_signal_stops_a_member_that_waits_for_its_peers(entry):
    absent = f"http://127.0.0.1:{free_ports(1)[0]}"
    with entry.run(ETCD_ROOT_PASSWORD="pw", ETCD_NAME="a", ETCD_INITIAL_ADVERTISE_PEER_URLS=entry.peer,
                   ETCD_INITIAL_CLUSTER=f"a={entry.peer},b={absent}", TMPDIR=str(entry.folder)) as process:
        until(lambda: list(entry.folder.glob(".setup.*/socket")), 30)
        process.terminate()
        assert process.wait(30) == 143
    assert not list(entry.folder.glob(".setup.*"))
