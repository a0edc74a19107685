"""v3 discovery: founders that meet at another v3 server."""

import contextlib
import shutil
import socket
import subprocess

import pytest
from kit import PROGRAMS, RELEASES, Cluster
from kit.certificates import Authority
from kit.users import ROOT, enable

from .automatic import QUICK, has, put

FOLDER = "/_etcd/registry/blue"


@contextlib.contextmanager
def founders(registry, kinds, *flags):
    """A cluster whose members are not started."""
    cluster = Cluster(kinds)
    cluster.bootstrap_flags = ["--discovery-token=blue", f"--discovery-endpoints={registry.members[0].client_url}", *flags]
    with contextlib.ExitStack() as stack:
        stack.push(cluster)
        yield cluster


def registered(registry):
    words = registry.ctl("get", "--prefix", f"{FOLDER}/members/", check=True).stdout.split()
    return dict(zip(words[::2], words[1::2]))


def expect_exit(member, reason):
    member.start().wait_log(reason, 40)
    assert member.process.wait(40) == 1


@pytest.mark.parametrize("registry_kind, last_kind", [
    ("etcd35", "apus"), *(pytest.param("apus", kind, marks=pytest.mark.extended) for kind in ("apus", *RELEASES))])
def test_founders_meet_once(registry_kind, last_kind):
    usage = subprocess.run([PROGRAMS[last_kind], "--help"], capture_output=True, text=True, check=False)
    if last_kind != "apus" and "--discovery-endpoints" not in usage.stdout + usage.stderr:
        pytest.skip("v3 discovery came with etcd 3.6")
    with Cluster([registry_kind]) as registry, founders(registry, ["apus", "apus", last_kind]) as cluster:
        first, second, _ = cluster.members
        registry.ctl("put", f"{FOLDER}/_config/size", "3", check=True)
        first.start().wait_log("waiting for peers from discovery service")
        first.kill()
        cluster.start()
        cluster.ctl("put", "k", "v", check=True)
        cluster.wait_applied()
        expected = {f"{FOLDER}/members/{each['ID']:x}": f"{name}={each['peerURLs'][0]}" for name, each in cluster.listed().items()}
        assert len(expected) == 3 and registered(registry) == expected

        cluster.former.append(late := cluster.new_member("apus", "late"))
        expect_exit(late, "discovery: cluster is full")
        assert registered(registry) == expected
        second.kill()
        shutil.rmtree(second.data)
        expect_exit(second, "has already been bootstrapped")

        registry.members[0].kill()
        first.kill()
        first.start().wait_ready()
        assert cluster.ctl("get", "k", endpoints=[first.endpoint], check=True).stdout == "k\nv\n"


def test_a_founder_that_cannot_start_takes_no_place():
    with Cluster(["apus"]) as registry, founders(registry, ["apus"]) as cluster:
        (member,) = cluster.members
        expect_exit(member, "discovery: size key not found")
        registry.ctl("put", f"{FOLDER}/_config/size", "1", check=True)
        with socket.create_server(("127.0.0.1", member.peer_port)):
            expect_exit(member, "address already in use")
        member.state = "existing"
        expect_exit(member, "v3 discovery only founds clusters")
        assert not registered(registry)


def test_deleting_the_size_key_stops_only_an_emptied_sole_founder():
    with Cluster(["apus"]) as registry, founders(registry, ["apus"]) as cluster:
        (member,) = cluster.members
        registry.ctl("put", f"{FOLDER}/_config/size", "1", check=True)
        cluster.start().ctl("put", "k", "v", check=True)
        registry.ctl("del", f"{FOLDER}/_config/size", check=True)
        member.kill()
        member.start().wait_ready()
        assert cluster.ctl("get", "k", check=True).stdout == "k\nv\n"
        member.kill()
        shutil.rmtree(member.data)
        expect_exit(member, "discovery: size key not found")


@pytest.mark.extended
def test_a_late_founder_joins_when_the_size_key_is_stored_again():
    with Cluster(["apus"]) as registry, founders(registry, ["apus"] * 3) as cluster:
        first, second, late = cluster.members
        registry.ctl("put", f"{FOLDER}/_config/size", "3", check=True)
        late.start().wait_log("waiting for peers from discovery service")
        late.kill()
        first.start()
        second.start().wait_ready()
        first.wait_ready()
        cluster.ctl("put", "k", "v", endpoints=[first.endpoint], check=True)
        listed = cluster.ctl("member", "list", endpoints=[first.endpoint], check=True).stdout
        assert [member.client_url in listed for member in cluster.members] == [True, True, False]

        registry.ctl("del", f"{FOLDER}/_config/size", check=True)
        expect_exit(late, "discovery: size key not found")
        registry.ctl("put", f"{FOLDER}/_config/size", "3", check=True)
        late.start().wait_ready()
        assert cluster.ctl("get", "k", endpoints=[late.endpoint], check=True).stdout == "k\nv\n"


@pytest.mark.extended
def test_an_emptied_founder_stops_when_the_others_return():
    with Cluster(["apus"]) as registry, founders(registry, ["apus"] * 3) as cluster:
        registry.ctl("put", f"{FOLDER}/_config/size", "3", check=True)
        cluster.start().ctl("put", "k", "v", check=True)
        cluster.wait_applied()
        emptied, *others = cluster.members
        for member in cluster.members:
            member.stop()
        shutil.rmtree(emptied.data)
        emptied.start().wait_log("starting local member")
        for member in others:
            member.start()
        emptied.wait_log("has already been bootstrapped", 40)
        assert emptied.process.wait(40) == 1
        for member in others:
            member.wait_ready()
            assert cluster.ctl("get", "k", endpoints=[member.endpoint], check=True).stdout == "k\nv\n"


@pytest.mark.extended
def test_a_registry_that_is_secured_and_late(tmp_path):
    authority = Authority(tmp_path)
    certificate, key = authority.sign("any", common_name="")
    secured = [*authority.server_flags("any"), "--trusted-ca-file", authority.root, "--client-cert-auth", "--bcrypt-cost=4"]
    access = [f"--discovery-cacert={authority.root}", f"--discovery-cert={certificate}", f"--discovery-key={key}"]
    with (Cluster(["apus"], secured, client_scheme="https", ctl_flags=authority.ctl_flags("any")) as registry,
          founders(registry, ["apus"], *access) as cluster):
        (member,) = cluster.members
        enable(registry)
        registry.ctl(*ROOT, "put", f"{FOLDER}/_config/size", "1", check=True)
        member.flags = ["--discovery-user=root:wrong"]
        expect_exit(member, "correct --discovery-user")
        registry.members[0].stop()
        member.flags = ["--discovery-user=root", "--discovery-password=rootpw", "--discovery-request-timeout=1s"]
        member.start().wait_log("cannot use the discovery service")
        registry.start()
        member.wait_ready()
        assert "rootpw" not in member.log_text()


def test_a_founder_by_discovery_is_repaired_without_its_member_list():
    with Cluster(["apus"]) as registry, founders(registry, ["apus"] * 3, *QUICK, "--snapshot-count=5") as cluster:
        registry.ctl("put", f"{FOLDER}/_config/size", "3", check=True)
        member = cluster.start().members[0]
        registry.ctl("del", f"{FOLDER}/_config/size", check=True)
        for number in range(30):
            put(cluster, member, f"key{number}")
        # Without a snapshot, the member would rebuild its store from the WAL.
        member.wait_log("saved snapshot")
        member.stop()
        with member.store_tree.open("r+b") as file:
            file.write(bytes(member.store_tree.stat().st_size))
        registry.members[0].stop()
        member.start().wait_log("cannot discover the other members", 40)
        registry.members[0].start()
        member.wait_log("repaired the store", 40)
        assert has(cluster, member, "key29")
