"""The tarball, in a root directory without any library, and its installer."""

import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile

import kit
import pytest
from kit import BUILD, ROOT, Cluster, Writer, crashes, example_hosts, name_server, profiles, s3_servers, until
from kit.certificates import Authority

needs_root = pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")

SESSION = """
ip link set lo up
mount -t proc proc {root}/proc
touch {root}/dev/null
mount --bind /dev/null {root}/dev/null
run() {{ chroot {root} "/apus/bin/$1" "${{@:2}}"; }}
run apus-launcher start cluster.conf &
until run apus-launcher status | grep leader; do kill -0 $!; sleep 0.2; done
export ETCDCTL_ENDPOINTS=https://localhost:2379
eval "$(run apusutl cert settings data/pki/clients/root)"
run apusctl put key value
run apusctl user add root:secret

# Red Hat keeps the system's CAs here, and not where Debian's OpenSSL looks.
install -D {root}/$ETCDCTL_CACERT {root}/etc/pki/tls/certs/ca-bundle.crt
unset ETCDCTL_CACERT
run apusctl snapshot save backup.db
run apusutl snapshot status backup.db
echo "stored: $(run apusctl get --print-value-only key)"
"""


@needs_root
def test_without_proc_a_member_works_and_the_client_says_what_it_needs(tmp_path):
    with contextlib.closing(example_hosts.Shell(tmp_path / "log", {})) as shell:
        output = shell.run(f"""
            ip link set lo up
            without_proc() {{ unshare --mount sh -c 'mount -t tmpfs empty /proc && exec "$@"' sh "$@"; }}
            without_proc env -i {BUILD}/apus --version
            without_proc {BUILD}/apus --data-dir {tmp_path}/data --listen-client-urls http://127.0.0.1:2479 \\
              --advertise-client-urls http://127.0.0.1:2479 &
            export ETCDCTL_ENDPOINTS=127.0.0.1:2479
            until {BUILD}/apusctl put key ""; do kill -0 $!; done
            {BUILD}/apusctl get key -w json
            without_proc {BUILD}/apusctl get key || echo "exit code $?"
            """)
    assert "Apus Version" in output and '"key":"a2V5"' in output
    assert "this program needs /proc" in output and "exit code 1" in output


@pytest.fixture(scope="module")
def tarball(tmp_path_factory):
    """Its symbols are in the same folder."""
    folder = tmp_path_factory.mktemp("tarball")
    environment = os.environ | {"APUS_BUILD": str(BUILD), "APUS_SYMBOLS": str(folder)}
    return pathlib.Path(subprocess.check_output([ROOT / "packaging/build-tarball", folder], env=environment, text=True).strip())


@pytest.fixture
def root(tarball):
    """A root directory with the unpacked tarball in /apus. Unlike `tmp_path`, any user can reach it."""
    with tempfile.TemporaryDirectory() as name:
        root = pathlib.Path(name)
        root.chmod(0o755)
        for folder in ("apus", "dev", "etc", "proc", "tmp"):
            (root / folder).mkdir()
        subprocess.run(["tar", "-xf", tarball, "--strip-components=1", "-C", root / "apus"], check=True)
        yield root


@pytest.mark.extended
@needs_root
def test_dns_and_s3_work_without_a_libc(root, tmp_path, monkeypatch):
    authority = Authority(tmp_path / "pki")
    (root / "etc/pki/tls/certs").mkdir(parents=True)
    shutil.copy(authority.root, root / "etc/pki/tls/certs/ca-bundle.crt")
    # A program that obeyed this would look for a module, and never ask the name server.
    (root / "etc/nsswitch.conf").write_text("hosts: resolve\n")
    inside = ["unshare", "--mount", "sh", "-c", 'mount -t proc proc "$0/proc" && exec unshare --root="$0" "$@"', str(root)]
    url = f"s3://{s3_servers.BUCKET}/static"
    monkeypatch.setitem(kit.PROGRAMS, "apus", "/apus/bin/apus")
    cluster = Cluster(("apus",), flags=["--backup-to", url, "--backup-s3-addressing=path"])
    cluster.prefix, member = inside, cluster.members[0]
    names = name_server.NameServer(root / "etc", dict.fromkeys(("s3.apus.test", "member.apus.test"), "127.0.0.1"),
                                   {"_etcd-client._tcp.apus.test": [("member.apus.test", member.client_port)]})

    def run(program, *arguments):
        return subprocess.check_output([*inside, f"/apus/bin/{program}", *arguments], env={"PATH": kit.PATH} | member.environment, text=True)

    with names, s3_servers.minio(tmp_path / "minio", authority) as server:
        member.environment |= s3_servers.KEYS | {
            "ETCD_BACKUP_S3_ENDPOINT": server.endpoint.replace("127.0.0.1", "s3.apus.test"), "AWS_EC2_METADATA_DISABLED": "true"}
        with cluster:
            run("apusctl", "--discovery-srv=apus.test", "put", "key", "from the backup")
            until(lambda: member.metric("apus_backup_last_revision") >= 2 and member.metric("apus_backup_restorable"), 90, "archived revision")
        run("apusutl", "backup", "verify", url)
        run("apusutl", "backup", "restore", url, "--output=/restored.db")
    assert b"from the backup" in (root / "restored.db").read_bytes()


@pytest.mark.extended
def test_the_symbols_resolve_a_crash(tarball, root, monkeypatch):
    monkeypatch.setitem(kit.PROGRAMS, "apus", root / "apus/bin/apus")
    with Cluster(("apus",)) as cluster:
        report = crashes.crash(cluster.members[0], signal.SIGQUIT)
    build_id = report.partition("build ID ")[2].split()[0]
    assert "apus_main" in crashes.functions(report, tarball.with_name(f"{build_id}.debug"))


@pytest.mark.extended
def test_a_cpu_profile_has_names(root, monkeypatch):
    monkeypatch.setitem(kit.PROGRAMS, "apus", root / "apus/bin/apus")
    with Cluster(("apus",), ["--enable-pprof"]) as cluster, Writer(cluster):
        until(lambda: profiles.fetch(cluster.members[0]).has_callers_in("StoreActor"), 120, "the store's functions")


@pytest.mark.extended
def test_icu_is_not_linked(root):
    assert not any(b"icudt" in program.read_bytes() for program in (root / "apus/bin").iterdir())


@pytest.mark.extended
def test_the_libraries_are_listed(root):
    versions = dict(line.split() for line in (root / "apus/LIBRARIES").read_text().splitlines())
    assert {"glibc", "curl", "lmdb", "libuv1", "swift", "swift-protobuf"} <= set(versions)
    assert f"OpenSSL {versions['openssl'].split('-')[0]}".encode() in (root / "apus/bin/apus").read_bytes()


@pytest.mark.parametrize(("arguments", "prefix"), [([], ".local"), (["--prefix", "my apus"], "my apus"), (["--prefix=~/opt/"], "opt")])
def test_an_ordinary_user_installs_and_upgrades(arguments, prefix):
    with tempfile.TemporaryDirectory() as name:
        home = pathlib.Path(name)
        home.chmod(0o777)
        unpacked = home / "unpacked"
        (unpacked / "bin").mkdir(parents=True)
        for file in ("tarball/install", "helm/apus/alerts.yaml", "helm/apus/dashboard.json"):
            shutil.copy(ROOT / "packaging" / file, unpacked)
        shutil.copytree(ROOT / "packaging/production", unpacked / "production")
        (unpacked / "bin/apusctl").symlink_to("apus")
        for version in ("old", "new"):
            (unpacked / "bin/apus").write_text(f"#!/bin/sh\necho {version}\n")
            (unpacked / "bin/apus").chmod(0o755)
            subprocess.run([unpacked / "install", *arguments], cwd=home, env={"PATH": "/usr/bin:/bin", "HOME": name},
                           user=os.geteuid() or 65534, check=True)
            assert subprocess.check_output([home / prefix / "bin/apusctl"], text=True) == f"{version}\n"


@pytest.mark.extended
@needs_root
def test_the_programs_run_without_a_libc(root, tmp_path):
    (root / "cluster.conf").write_text(
        "data-dir: data\ntls: auto\nmembers: [{name: m1, client-url: 'http://127.0.0.1:2379', peer-url: 'http://127.0.0.1:2380'}]\n")
    with contextlib.closing(example_hosts.Shell(tmp_path / "log", {})) as shell:
        assert "stored: value" in shell.run(SESSION.format(root=root))
