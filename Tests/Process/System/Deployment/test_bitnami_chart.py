"""The image's scripts for Bitnami's chart, without containers. A loopback address stands for each pod's name."""

import contextlib
import json
import os
import shutil
import signal
import subprocess

import pytest
from kit import BUILD, ROOT, crashes, poll, until
from kit.ports import free_ports

IMAGE = ROOT / "packaging/image"
pytestmark = pytest.mark.skipif(any(map(os.path.exists, ("/bitnami", "/opt/bitnami"))), reason="the entry point would use this machine's files")


def url(number, port):
    return f"http://127.0.0.{number + 1}:{port}"


class Release:
    def __init__(self, folder):
        self.folder, self.pods, self.size = folder, {}, 3
        self.client_port, self.peer_port = free_ports(2)
        # The image has busybox's wget, and the tests have curl.
        (folder / "wget").write_text(f'#!/bin/sh\nexec {shutil.which("curl")} -fs "$6"\n')
        (folder / "wget").chmod(0o755)
        for name in ("healthcheck.sh", "preupgrade.sh"):
            (folder / name).symlink_to(IMAGE / "bitnami/hook")
        self.values = {"ETCD_ROOT_PASSWORD": "a b"}

    def cluster(self, port):
        return ",".join(f"etcd-{number}={url(number, port)}" for number in range(self.size))

    def variables(self, number):
        client, peer = url(number, self.client_port), url(number, self.peer_port)
        return {"PATH": f"{BUILD}:{self.folder}:/usr/bin:/bin", "APUS_CHART_SCRIPTS": IMAGE / "bitnami", "TMPDIR": f"{self.folder}/{number}",
                "ETCD_ON_K8S": "yes", "ETCD_NAME": f"etcd-{number}", "ETCD_DATA_DIR": f"{self.folder}/volume-{number}/data",
                "ETCD_ADVERTISE_CLIENT_URLS": client, "ETCD_LISTEN_CLIENT_URLS": client, "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer,
                "ETCD_LISTEN_PEER_URLS": peer, "ETCD_INITIAL_CLUSTER": self.cluster(self.peer_port), "ETCD_BCRYPT_COST": "4",
                # This saves 5 s for each change.
                "ETCD_STRICT_RECONFIG_CHECK": "false"} | self.values

    def hook(self, name, number=0, **more):
        return subprocess.run([self.folder / name], env=self.variables(number) | more, check=False).returncode == 0

    def create(self, *numbers):
        for number in numbers:
            (self.folder / str(number)).mkdir()
            # Like the kubelet, this restarts a container that exits.
            with open(self.folder / "pods.log", "ab") as log:
                self.pods[number] = subprocess.Popen(["sh", "-c", 'while :; do sh "$0"; sleep 1; done', IMAGE / "entrypoint"], stderr=log,
                                                     cwd=self.folder, env=self.variables(number), start_new_session=True)
        until(lambda: all(self.hook("healthcheck.sh", number) for number in numbers), 120, "ready pods", interval=0.5)

    def delete(self, *numbers):
        for number in numbers:
            os.killpg(self.pods[number].pid, signal.SIGKILL)
            self.pods.pop(number).wait()
            shutil.rmtree(self.folder / str(number))

    def ctl(self, number, *words):
        def attempt():
            with contextlib.suppress(subprocess.CalledProcessError):
                return subprocess.check_output([BUILD / "apusctl", "--endpoints", url(number, self.client_port), "--user=root:a b", *words], text=True)

        return until(attempt, 60, f"output of {words}", interval=0.5)

    def voters(self):
        return {each["name"]: each["ID"] for each in json.loads(self.ctl(0, "member", "list", "-w=json"))["members"] if not each.get("isLearner")}


@pytest.fixture
def release(tmp_path_factory):
    # A short name, because the folder holds sockets.
    release = Release(tmp_path_factory.mktemp("chart"))
    (release.folder / "pods.log").touch()
    yield release
    release.delete(*release.pods)
    output = (release.folder / "pods.log").read_text(errors="replace")
    print(output)  # pytest shows it only after a failure.
    crashes.check("a pod", output)


def test_a_release_loses_a_volume_shrinks_and_grows(release):
    release.create(0, 1, 2)
    release.ctl(0, "put", "key", "value")
    founders = release.voters()

    release.delete(0)
    shutil.rmtree(release.folder / "volume-0")
    release.create(0)
    assert [name for name, member in release.voters().items() if member != founders[name]] == ["etcd-0"]

    release.size = 1
    assert release.hook("preupgrade.sh", ETCD_INITIAL_CLUSTER=release.cluster(release.client_port))
    assert not poll(lambda: list(release.folder.glob("volume-*/data.removed.*")), 4), "a removed member is joining again"
    release.delete(1, 2)
    assert list(release.voters()) == ["etcd-0"]

    release.size = 3
    shutil.rmtree(release.folder / "volume-2")
    release.create(1, 2)
    assert len(release.voters()) == 3 and list(release.folder.glob("volume-1/data.removed.*/member/wal"))
    assert {release.ctl(number, "get", "key") for number in range(3)} == {"key\nvalue\n"}


def test_no_empty_cluster_is_founded_beside_snapshots(release):
    release.size = 1
    release.values = {"ETCD_DISASTER_RECOVERY": "yes", "ETCD_SNAPSHOTS_DIR": release.folder}
    (release.folder / "db-2026-01-01_00-00").touch()
    done = subprocess.run(["sh", IMAGE / "entrypoint"], env=release.variables(0), capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 1 and "snapshots but no data" in done.stderr


@pytest.mark.extended
def test_a_release_starts_from_a_snapshot(release):
    release.size = 1
    release.create(0)
    release.ctl(0, "put", "key", "value")
    release.ctl(0, "snapshot", "save", release.folder / "saved.db")
    release.delete(0)
    shutil.rmtree(release.folder / "volume-0")
    release.size = 3
    release.values |= {"ETCD_START_FROM_SNAPSHOT": "yes", "ETCD_INIT_SNAPSHOTS_DIR": release.folder, "ETCD_INIT_SNAPSHOT_FILENAME": "saved.db"}
    release.create(0, 1)
    release.create(2)
    assert {release.ctl(number, "get", "key") for number in range(3)} == {"key\nvalue\n"}
    assert all(int(release.ctl(number, "get", "key", "--print-revision-only")) > 10**9 for number in range(3))
