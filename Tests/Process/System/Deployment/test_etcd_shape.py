"""The tarball and the image in etcd's shape, used as installers use etcd's."""

import contextlib
import os
import pathlib
import re
import shutil
import subprocess

import pytest
from kit import BUILD, ROOT, example_hosts, until

from .containers import Container

pytestmark = [pytest.mark.extended, pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")]


@pytest.fixture(scope="module")
def tarball(tmp_path_factory):
    command = [ROOT / "packaging/build-tarball", "--etcd", tmp_path_factory.mktemp("tarball")]
    return pathlib.Path(subprocess.check_output(command, env=os.environ | {"APUS_BUILD": str(BUILD)}, text=True).strip())


@pytest.fixture(scope="module")
def image(tarball):
    folder = tarball.parent
    subprocess.run([ROOT / "packaging/build-image", "--etcd", tarball, f"oci:{folder}/layout:apus"], check=True)
    subprocess.run(["umoci", "unpack", "--image", f"{folder}/layout:apus", folder / "bundle"], check=True)
    return folder


def extract(tarball, program, folder):
    """Autobase expects the folder to be named like the file."""
    subprocess.run(["tar", "-xf", tarball, "-C", folder, "--strip-components=1", f"{tarball.name.removesuffix('.tar.gz')}/{program}"], check=True)
    return folder / program


@pytest.mark.parametrize("program, word", [("etcd", "--version"), ("etcdctl", "version"), ("etcdutl", "version")])
def test_a_single_program_runs_and_reports_the_version_of_the_download(tarball, image, tmp_path, program, word):
    version = re.fullmatch(r"etcd-v([\d.]+)-linux-(amd|arm)64.tar.gz", tarball.name)[1]
    (tmp_path / "copied").mkdir()
    for path in (extract(tarball, program, tmp_path), shutil.copy(image / "bundle/rootfs/usr/local/bin" / program, tmp_path / "copied")):
        assert subprocess.check_output([path, word], text=True).lower().startswith(f"{program} version: {version}\n")


@pytest.mark.parametrize("command, version", [
    ("./etcd", "3.5"), ("./etcd --compatible-with=off", "3.7"), ("ETCD_COMPATIBLE_WITH=3.6 ./etcd", "3.6"),
    ("./etcd --config-file <(echo 'log-level: warn')", "3.5"), ("./etcd --config-file <(echo 'compatible-with: off')", "3.7"),
    ("./etcd --config-file <(echo 'compatible-with: 3.6')", "3.6")])
def test_the_way_back_is_only_a_default(tarball, tmp_path, command, version):
    extract(tarball, "etcd", tmp_path)
    with contextlib.closing(example_hosts.Shell(tmp_path / "log", {})) as shell:
        assert f'"etcdcluster":"{version}.0"' in shell.run(f"""cd {tmp_path}; ip link set lo up; {command} &
            until curl -s http://127.0.0.1:2379/version | grep 'etcdcluster":"3.[1-9]'; do kill -0 $!; sleep 0.2; done""")


def test_a_pod_of_bitnamis_chart_serves_while_the_others_do_not(image, tmp_path):
    """As the first process, the entry point adopts the loop that asks the others, and must not wait for it."""
    (tmp_path / "volume").mkdir()
    os.chown(tmp_path / "volume", 1001, 0)
    variables = {"ETCD_ON_K8S": "yes", "ETCD_ROOT_PASSWORD": "pw", "ETCD_NAME": "a", "ETCD_ADVERTISE_CLIENT_URLS": "http://127.0.0.1:2379",
                 "ETCD_LISTEN_CLIENT_URLS": "http://127.0.0.1:2379", "ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://127.0.0.1:2380"}
    for more in ({}, {"ETCD_INITIAL_CLUSTER": "a=http://127.0.0.1:2380,b=http://127.0.0.2:2380"}):
        with Container(image, tmp_path, variables=variables | more, mounts={"/bitnami/etcd": tmp_path / "volume"}, restricted=True) as container:
            assert "is healthy" in container.eventually("/opt/bitnami/scripts/etcd/healthcheck.sh")


def test_a_pod_with_the_command_of_etcd_and_a_volume_of_root(image, tmp_path):
    (tmp_path / "data").mkdir(mode=0o700)
    with Container(image, tmp_path, mounts={"/data": tmp_path / "data"}).entry("/usr/local/bin/etcd", "--data-dir=/data") as container:
        assert container.eventually("etcdctl", "put", "k", "v") == "OK\n"
        assert "is healthy" in container.eventually("/opt/bitnami/scripts/etcd/healthcheck.sh")
        until((tmp_path / "data/member/snap/db").exists, 60, "etcd's database")
        assert container.stop() == 0
