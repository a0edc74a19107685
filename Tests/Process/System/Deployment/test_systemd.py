"""The packages and the operator's pages on fresh Debian hosts with real systemd."""

import os
import shutil
import subprocess

import pytest
from kit import BUILD, ROOT, example_hosts, until

from . import manual, systemd_hosts
from .guides import OPERATOR_PAGES, follow
from .manual import SYSTEMD, runnable

pytestmark = [pytest.mark.extended, pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")]

MIGRATION = ROOT / "docs/deploy/migration.md"
INSTALL = "apt install ./apus_*.deb"
INSTALL_ETCD = "apt install etcd-server etcd-client"
MONITORING_FILES = "ls /usr/share/apus/alerts.yaml /usr/share/apus/dashboard.json"


@pytest.fixture(scope="module")
def package():
    uncompressed = os.environ | {"DPKG_DEB_COMPRESSOR_TYPE": "none"}  # which saves seconds on every host
    return subprocess.check_output([ROOT / "packaging/build-deb", BUILD], env=uncompressed, text=True).strip()


@pytest.fixture(scope="module")
def debian(package, tmp_path_factory):
    folder = tmp_path_factory.mktemp("debian") / "root"
    systemd_hosts.create_root(folder, package)
    yield folder
    shutil.rmtree(folder)


@pytest.fixture
def hosts(debian, package, tmp_path):
    with systemd_hosts.Hosts(tmp_path, debian) as hosts:
        shutil.copy(package, hosts.work)
        yield hosts


def state(host, name="ActiveState"):
    return host.run(f"systemctl show --value --property={name} apus").split()[0]


def test_the_package_from_installation_to_purge(hosts):
    host = hosts["n1"]
    host.run(f"{INSTALL}; {MONITORING_FILES}; {INSTALL} --reinstall")
    assert (state(host), state(host, "UnitFileState")) == ("inactive", "disabled")
    assert "apus 700" in host.run("stat -c '%U %a' /var/lib/apus")
    host.run("echo ETCD_DATA_DIR=/var/lib/apus/mine >> /etc/default/apus; systemctl enable --now apus; etcdctl put key kept")
    process = state(host, "MainPID")
    assert "kept" in host.run(f"{INSTALL} --reinstall > /dev/null; etcdctl get key")
    assert state(host, "MainPID") != process
    host.run("apt purge apus; test -d /var/lib/apus/mine/member; test ! -L /usr/bin/etcdctl")
    assert state(host) == "inactive"


def test_the_unit_needs_its_settings_and_survives_stray_signals(hosts):
    host = hosts["n1"]
    host.run(f"{INSTALL}; mv /etc/default/apus /root; if systemctl start apus; then false; fi; test ! -e /var/lib/apus/default")
    host.run("mv /root/apus /etc/default; systemctl restart apus")
    for name in ("HUP", "TERM"):
        process = state(host, "MainPID")
        host.run(f"kill -{name} {process}")
        until(lambda old=process: state(host, "MainPID") not in ("0", old) and state(host) == "active", 30, f"a restart after SIG{name}")


@pytest.mark.parametrize("first, second", [(INSTALL_ETCD, INSTALL), (INSTALL, INSTALL_ETCD)], ids=["second", "first"])
def test_a_single_member_takes_over_the_data_and_the_names(hosts, first, second):
    host, (replace,) = hosts["n1"], runnable(MIGRATION, "replace-a-member-in-place")
    # Debian has already started etcd in the default directory, which is therefore not the one in use.
    host.run(f"{first}; {second}; echo 'ETCD_DATA_DIR=\"/var/lib/etcd/in use\"' >> /etc/default/etcd; systemctl restart etcd")
    host.run("etcdctl put key kept; test ! -L /usr/bin/etcd")
    assert "did not finish" in host.run(f"echo ETCD_CONFIG_FILE=/etc/etcd.yaml >> /etc/default/etcd\n{replace.text}sed -i '$d' /etc/default/etcd")
    assert state(host) == "inactive"
    host.run("systemctl is-active etcd")
    assert "is healthy" in host.run(replace.text)
    assert ", n1, " in host.run("apusctl member list; apusctl put later newer")
    assert "did not finish" in host.run(f"{replace.text}systemctl restart apus")
    host.run("apt remove etcd-server etcd-client")
    assert "Apus Version" in host.run("etcd --version")
    assert "key\nkept\nlater\nnewer" in host.run("etcdctl get --prefix ''")


def test_a_second_tarball_keeps_the_settings(hosts):
    subprocess.run([ROOT / "packaging/build-tarball", hosts.work], env=os.environ | {"APUS_BUILD": str(BUILD)}, check=True)
    hosts.setup = manual.blocks(ROOT / "docs/deploy/tarball.md")[-1].text
    hosts["n1"].run(f"{MONITORING_FILES}; test -d /var/lib/apus")
    follow(hosts, SYSTEMD)
    assert "kept" in hosts["n1"].run(f"apusctl put key kept\n{hosts.setup}systemctl restart apus; apusctl get key")


@pytest.mark.parametrize("page", OPERATOR_PAGES, ids=lambda page: page.stem)
def test_commands_run_as_written(hosts, page):
    hosts.setup = INSTALL
    if page == MIGRATION:
        # Debian starts etcd at once, as a cluster of one.
        hosts.setup = f"{INSTALL_ETCD}; systemctl stop etcd; rm -r /var/lib/etcd/default; {INSTALL}"
    follow(hosts, page)
