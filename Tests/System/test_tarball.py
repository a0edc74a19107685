"""The tarball, in a root directory that holds nothing but glibc 2.34."""

import contextlib
import os
import pathlib
import platform
import shutil
import subprocess

import example_hosts
import pytest
from harness import BUILD, ROOT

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


def test_the_check_names_what_glibc_lacks():
    done = subprocess.run([ROOT / "packaging/tarball/check-program", BUILD / "apus"], capture_output=True, text=True, check=False)
    assert done.returncode == 1 and "libuv.so.1" in done.stderr


@pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")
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


@pytest.mark.extended
@pytest.mark.skipif(not example_hosts.available() or platform.machine() != "x86_64", reason="needs root, and glibc for x86-64")
def test_the_programs_run_on_glibc_2_34_alone(tmp_path):
    tarball = subprocess.check_output([ROOT / "packaging/build-tarball", tmp_path], env=os.environ | {"APUS_BUILD": str(BUILD)}, text=True)
    installed = subprocess.check_output([ROOT / "scripts/install-programs", "sysroot_linux-64=2.34"], text=True)
    glibc = pathlib.Path(installed.strip()).parent / "x86_64-conda-linux-gnu/sysroot/lib64"
    root = tmp_path / "root"
    for folder in ("apus", "dev", "etc", "lib64", "proc"):
        (root / folder).mkdir(parents=True)
    for library in ("ld-linux-x86-64.so.2", "libc.so.6", "libm.so.6", "libresolv.so.2"):
        shutil.copy(glibc / library, root / "lib64")
    subprocess.run(["tar", "-xf", tarball.strip(), "--strip-components=1", "-C", root / "apus"], check=True)
    (root / "cluster.conf").write_text(
        "data-dir: data\ntls: auto\nmembers: [{name: m1, client-url: 'http://127.0.0.1:2379', peer-url: 'http://127.0.0.1:2380'}]\n")
    with contextlib.closing(example_hosts.Shell(tmp_path / "log", {})) as shell:
        assert "stored: value" in shell.run(SESSION.format(root=root))
