"""The container image under a real runtime, started as kubeadm and compose files start etcd's images.

Every container has a network of its own with nothing but loopback in it, and the rights that Docker and containerd
give. What stands in for volumes belongs to root, as those of both do.
"""

import contextlib
import json
import os
import shutil
import subprocess

import pytest
from kit import Crashed, until
from kit.certificates import Authority

from .containers import Container

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("runc") or subprocess.run(
        ["unshare", "--mount", "--pid", "--net", "--fork", "true"], capture_output=True, check=False).returncode != 0,
    reason="no container runtime can run here")


def test_what_is_in_it(image):
    layers = [blob.stat().st_size for blob in (image / "layout" / "blobs" / "sha256").iterdir()]
    files = [path.lstat() for path in (image / "bundle" / "rootfs").rglob("*")]
    unpacked = sum({file.st_ino: file.st_size for file in files}.values())
    assert sum(layers) < 30e6 and unpacked < 68e6  # The libraries of Debian 13 are larger than those of 12.
    settings = json.loads((image / "bundle" / "config.json").read_text())
    assert settings["process"]["user"]["uid"] != 0
    programs = image / "bundle" / "rootfs" / "usr" / "local" / "bin"
    assert {"apus", "apusctl", "apusutl", "etcd", "etcdctl", "etcdutl"} <= {path.name for path in programs.iterdir()}


def test_libcurl_loads_in_it(image, tmp_path):
    """Credentials are looked for only after libcurl has been loaded, and without them nothing is sent."""
    command = ("apusutl", "backup", "list", "s3://bucket", "--s3-endpoint=http://127.0.0.1:1")
    with Container(image, tmp_path, variables={"AWS_EC2_METADATA_DISABLED": "true"}).entry(*command) as container:
        container.process.wait(60)
        assert "no S3 credentials were found" in container.told()


def test_recovery_and_a_crash_report_in_it(image, tmp_path):
    url = "file:///tmp/backup"
    with Container(image, tmp_path, [f"--backup-to={url}"]) as container:
        container.eventually("apusctl", "put", "key", "kept")
        container.eventually("apusctl", "del", "key")
        container.eventually("apusctl", "backup", "check")
        container.eventually("apusutl", "backup", "verify", url, "--work-dir=/var/tmp")
        container.eventually("apusutl", "backup", "restore", url, "--to-revision=2", "--output=/tmp/restored.db")
        for zone, message in (("Asia/Tokyo", "2099-01-01T03:00:00"), ("Asia/Tokio", "does not know the time zone")):
            assert message in container.run("env", f"TZ={zone}", "apusutl", "backup", "restore", url, "--to-time=2099-01-01 12:00",
                                            "--output=/tmp/future.db").stderr
        assert '"status":"SERVING"' in container.told()
        # The first process of a container cannot kill itself with a signal.
        container.process.is_crashed_on_purpose = True
        subprocess.run(["runc", "kill", container.name, "QUIT"], check=True)
        assert container.process.wait(30) == 131
        assert "crash: SIGQUIT" in container.told() and "build ID" in container.told() and "\n  0x" in container.told()


def test_a_cpu_profile_in_it_has_names(image, tmp_path):
    script = """wget -qO- 'http://127.0.0.1:2379/debug/pprof/profile?seconds=1' | zcat | strings &
                for n in $(seq 30); do wget -qO /dev/null http://127.0.0.1:2379/metrics; done; wait"""
    with Container(image, tmp_path, ["--enable-pprof"]) as container:
        container.eventually("apusctl", "put", "key", "value")
        until(lambda: "ApusActors." in container.run("sh", "-c", script).stdout, 120, "names in a profile")


def test_a_crash_in_a_container_fails_its_test(image, tmp_path):
    with pytest.raises(Crashed, match="SIGILL"), Container(image, tmp_path) as container:
        container.eventually("apusctl", "put", "key", "value")
        subprocess.run(["runc", "kill", container.name, "ILL"], check=True)
        container.process.wait(30)


def test_the_static_pod_of_kubeadm(image, tmp_path):
    """Command, mounts and probes as in cmd/kubeadm/app/phases/etcd/local.go of Kubernetes 1.34."""
    authority = Authority(tmp_path / "pki")
    for name in ("server", "peer"):
        authority.sign(name, names="DNS:localhost,IP:127.0.0.1,IP:127.0.0.2")
    data = tmp_path / "data"
    data.mkdir(mode=0o700)
    node, pki = "127.0.0.2", "/etc/kubernetes/pki/etcd"
    command = f"""etcd --advertise-client-urls=https://{node}:2379 --cert-file={pki}/server.pem --client-cert-auth=true
        --data-dir=/var/lib/etcd --feature-gates=InitialCorruptCheck=true --initial-advertise-peer-urls=https://{node}:2380
        --initial-cluster=node=https://{node}:2380 --key-file={pki}/server.key
        --listen-client-urls=https://127.0.0.1:2379,https://{node}:2379 --listen-metrics-urls=http://127.0.0.1:2381
        --listen-peer-urls=https://{node}:2380 --name=node --peer-cert-file={pki}/peer.pem --peer-client-cert-auth=true
        --peer-key-file={pki}/peer.key --peer-trusted-ca-file={pki}/ca.pem --snapshot-count=10000
        --trusted-ca-file={pki}/ca.pem --watch-progress-notify-interval=5s""".split()
    mounts = {"/var/lib/etcd": data, pki: authority.folder}
    with Container(image, tmp_path, mounts=mounts).entry(*command) as container:
        for probe in ("readyz", "livez"):
            assert container.eventually("wget", "-qO-", f"http://127.0.0.1:2381/{probe}").startswith("ok")
        # What an administrator types behind `kubectl exec etcd-node --`.
        flags = ["--cacert", f"{pki}/ca.pem", "--cert", f"{pki}/server.pem", "--key", f"{pki}/server.key"]
        assert container.eventually("etcdctl", *flags, "put", "k", "v") == "OK\n"
        assert container.run("id", "-u").stdout == f"{container.user}\n"
    assert (data / "member" / "wal").stat().st_uid == container.user != 0


def test_a_compose_file_for_the_image_of_etcd(image, tmp_path):
    """Milvus' file: a command with etcd's name, a folder of the host, a health check."""
    (tmp_path / "volume").mkdir()
    variables = {"ETCD_AUTO_COMPACTION_MODE": "revision", "ETCD_AUTO_COMPACTION_RETENTION": "1000",
                 "ETCD_QUOTA_BACKEND_BYTES": "4294967296", "ETCD_SNAPSHOT_COUNT": "50000"}
    command = ["etcd", "-advertise-client-urls=http://etcd:2379", "-listen-client-urls", "http://0.0.0.0:2379",
               "--data-dir", "/etcd"]
    with Container(image, tmp_path, command, variables, {"/etcd": tmp_path / "volume"}) as container:
        assert "is healthy" in container.eventually("etcdctl", "endpoint", "health")
        assert container.stop() == 0
    assert (tmp_path / "volume" / "member").is_dir()


def test_a_compose_file_for_the_image_of_bitnami(image, tmp_path):
    (tmp_path / "volume").mkdir()
    words = {"variables": {"ALLOW_NONE_AUTHENTICATION": "yes"}, "mounts": {"/bitnami/etcd": tmp_path / "volume"}}
    with Container(image, tmp_path, **words) as container:
        assert container.eventually("etcdctl", "put", "k", "v") == "OK\n"
        container.stop()
    assert (tmp_path / "volume" / "data" / "member").is_dir()
    with Container(image, tmp_path, **words) as container:
        assert container.eventually("etcdctl", "get", "k") == "k\nv\n"


def compose(stack, image, folder, services):
    """Starts the services of a compose file.

    Docker would give each an address of its own, and tell it those of the others. Here they share a loopback, on which
    each has one: that stands for 0.0.0.0, and /etc/hosts for Docker's names.
    """
    addresses = {name: f"127.0.0.{number}" for number, name in enumerate(services, 11)}
    (folder / "hosts").write_text("".join(f"{address} {name} {name}.etcd\n" for name, address in addresses.items()))
    containers = []
    for name, service in services.items():
        mounts = {"/etc/hosts": folder / "hosts"}
        for volume in service.get("volumes", ()):
            source, target = volume.split(":")
            mounts[target] = folder / source
            mounts[target].mkdir()
        variables = {key: value.replace("0.0.0.0", addresses[name]) for key, value in service["environment"].items()}
        command = [word.replace("0.0.0.0", addresses[name]) for word in service.get("command", ())]
        container = Container(image, folder, command, variables, mounts)
        if containers:
            container.join(containers[0])
        containers.append(stack.enter_context(container))
    return containers


def service_by_variables(number, **more):
    name = f"etcd{number}"
    return {"environment": {
        "ETCD_NAME": name, "ETCD_INITIAL_CLUSTER_TOKEN": "etcd-cluster", "ETCD_INITIAL_CLUSTER_STATE": "new",
        "ETCD_INITIAL_CLUSTER": ",".join(f"etcd{other}=http://etcd{other}:2380" for other in (1, 2, 3)),
        "ETCD_LISTEN_PEER_URLS": "http://0.0.0.0:2380", "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"http://{name}:2380",
        "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379", "ETCD_ADVERTISE_CLIENT_URLS": f"http://{name}:2379"} | more}


def bitnami(number):
    """As in bitnami/etcd/docker-compose-cluster.yml of bitnami/containers."""
    return service_by_variables(number, ALLOW_NONE_AUTHENTICATION="yes") | {"volumes": [f"data{number}:/bitnami/etcd"]}


def official_variables(number):
    """As in tests/antithesis/config/docker-compose-3-node.yml of etcd 3.7."""
    return service_by_variables(
        number, ETCD_ADVERTISE_CLIENT_URLS=f"http://etcd{number}.etcd:2379", ETCD_DATA_DIR="/var/etcd/data",
        ETCD_SNAPSHOT_CATCHUP_ENTRIES="100", ETCD_SNAPSHOT_COUNT="50", ETCD_COMPACTION_BATCH_LIMIT="10",
        ETCD_VERIFY="all") | {"volumes": [f"data{number}:/var/etcd/data"]}


def official_command(number):
    """As in "Run etcd clusters inside containers" of etcd's operations guide."""
    command = f"""/usr/local/bin/etcd --data-dir=/etcd-data --name node{number}
        --initial-advertise-peer-urls http://etcd{number}:2380 --listen-peer-urls http://0.0.0.0:2380
        --advertise-client-urls http://etcd{number}:2379 --listen-client-urls http://0.0.0.0:2379
        --initial-cluster node1=http://etcd1:2380,node2=http://etcd2:2380,node3=http://etcd3:2380
        --initial-cluster-state new --initial-cluster-token my-etcd-token"""
    return {"environment": {}, "command": command.split(), "volumes": [f"data{number}:/etcd-data"]}


@pytest.mark.parametrize("service", [bitnami, official_variables, official_command])
def test_a_compose_file_with_three_members(image, tmp_path, service):
    with contextlib.ExitStack() as stack:
        first, *_, last = compose(stack, image, tmp_path, {f"etcd{number}": service(number) for number in (1, 2, 3)})
        assert first.eventually("etcdctl", "--endpoints=http://etcd1:2379", "put", "k", "v") == "OK\n"
        assert last.eventually("etcdctl", "--endpoints=http://etcd3:2379", "get", "k") == "k\nv\n"
        health = first.eventually("etcdctl", "--endpoints=http://etcd2:2379", "endpoint", "health", "--cluster")
        assert health.count("is healthy") == 3
    assert len(list(tmp_path.glob("data*/**/member/wal"))) == 3


def test_a_password_for_root(image, tmp_path):
    """Nobody gets in without it, not at the first start either; later ones leave it as it is."""
    (tmp_path / "volume").mkdir()
    words = {"variables": {"ETCD_ROOT_PASSWORD": "it's $ecret"}, "mounts": {"/bitnami/etcd": tmp_path / "volume"}}
    user = ["--user", "root:it's $ecret"]
    with Container(image, tmp_path, **words) as container:
        assert container.eventually("etcdctl", *user, "put", "k", "v") == "OK\n"
        assert "user name is empty" in container.run("etcdctl", "get", "k").stderr
        assert "ecret" not in container.told()
        container.stop()
    with Container(image, tmp_path, **words) as container:
        assert "Authentication Status: true" in container.eventually("etcdctl", *user, "auth", "status")
        assert container.told().count("ready to serve client requests") == 1


def test_a_configuration_file_and_a_volume_where_bitnami_has_them(image, tmp_path):
    """With a password, a read-only root file system, and no /tmp to write to."""
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf" / "etcd.yaml").write_text("listen-client-urls: http://127.0.0.1:3379\n")
    (tmp_path / "volume").mkdir()
    os.chown(tmp_path / "volume", 1001, 0)
    mounts = {"/opt/bitnami/etcd/conf": tmp_path / "conf", "/bitnami": tmp_path / "volume"}
    with Container(image, tmp_path, variables={"ETCD_ROOT_PASSWORD": "pw"}, mounts=mounts, restricted=True) as container:
        ctl = ["etcdctl", "--endpoints=127.0.0.1:3379"]
        assert container.eventually(*ctl, "--user=root:pw", "put", "k", "v") == "OK\n"
        assert "user name is empty" in container.run(*ctl, "get", "k").stderr
    assert (tmp_path / "volume" / "etcd" / "data" / "member").is_dir()


def test_a_pod_that_replaces_the_entry_point_still_gets_its_password(image, tmp_path):
    with Container(image, tmp_path, variables={"ETCD_ROOT_PASSWORD": "pw"}).entry("etcd", "--name=a") as container:
        assert container.eventually("etcdctl", "--user=root:pw", "put", "k", "v") == "OK\n"
        assert "user name is empty" in container.run("etcdctl", "get", "k").stderr
        assert "Version" in container.run("etcd", "--version").stdout


def test_without_any_right(image, tmp_path):
    """Kubernetes' restricted profile: no rights, none to be gained, nothing to write to but a volume."""
    (tmp_path / "volume").mkdir()
    os.chown(tmp_path / "volume", 1001, 0)
    with Container(image, tmp_path, mounts={"/var/lib/apus": tmp_path / "volume"}, restricted=True) as container:
        assert container.eventually("apusctl", "put", "k", "v") == "OK\n"


@pytest.mark.parametrize("variable", ["ETCD_START_FROM_SNAPSHOT", "ETCD_ON_K8S"])
def test_what_only_charts_of_bitnami_ask_for(image, tmp_path, variable):
    with Container(image, tmp_path, variables={variable: "yes"}) as container:
        assert container.process.wait(30) == 1
        assert f"{variable} is not supported" in container.told()
