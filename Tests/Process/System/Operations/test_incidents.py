"""What doctor, top and the server log say when something has gone wrong."""

import fcntl
import os
import pty
import struct
import subprocess
import termios

import pytest
from kit import APUSCTL, Cluster, until
from kit.certificates import Authority
from kit.diagnosis import doctor, findings
from kit.ports import free_ports
from kit.store_files import flip

HOSTILE = "a\x1b[2J\u202eb"
ESCAPED = r"a\x1b[2J\u202eb"


def apusctl(endpoints, *arguments):
    return subprocess.run([APUSCTL, "--endpoints", ",".join(endpoints), *arguments],
                          capture_output=True, text=True, timeout=60, check=False).stdout


def on_terminal(endpoints, *arguments):
    """The output of apusctl on a terminal of 80 columns, without colours."""
    controller, terminal = pty.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 24, 80, 0, 0))
    subprocess.run([APUSCTL, "--endpoints", ",".join(endpoints), *arguments], stdout=terminal,
                   env={"NO_COLOR": "1"}, timeout=60, check=True)
    os.close(terminal)
    output = b""
    with open(controller, "rb", buffering=0) as screen, pytest.raises(OSError):  # EIO ends the output
        while True:
            output += screen.read(4096)
    return output.decode().removeprefix("\x1b[H\x1b[J")


def top(endpoints):
    """The cells of each row, by the member's name."""
    lines = [line for line in apusctl(endpoints, "top", "--interval=100ms").splitlines() if line.startswith("│")]
    header, *rows = [[cell.strip() for cell in line.split("│")[1:-1]] for line in lines] or [[]]
    return {row[0]: dict(zip(header, row)) for row in rows}


def roles(endpoints):
    return {name: row["ROLE"] for name, row in top(endpoints).items()}


def test_members_that_first_ran_alone_say_so_and_are_not_one_cluster():
    cluster = Cluster(("apus", "apus"))
    # Two hosts with the default settings compute the same cluster ID and the same member ID.
    cluster.flags = ["--name=default", "--initial-advertise-peer-urls=http://localhost:2380",
                     "--initial-cluster=default=http://localhost:2380"]
    with cluster:
        cluster.flags = []
        for member in cluster.members:
            member.stop()
            member.start().wait_ready()
            member.wait_log("--initial-cluster names members that are not in the cluster")
        _, checks = doctor(cluster)
        assert checks["cluster"]["state"] == "critical"
        assert any("are not in the same cluster: two processes have the member ID" in text for text in findings(checks))
        assert "the --initial-cluster of m1 names 1 member that its cluster has never had" in findings(checks)


@pytest.mark.extended
def test_flags_that_name_a_removed_member_are_no_problem():
    with Cluster() as cluster:
        cluster.remove(cluster.followers()[0].name)
        member = cluster.members[0]
        member.stop()
        member.start().wait_log("members that are no longer in the cluster")
        assert member.metric("apus_initial_cluster_unknown_members") == 0


def test_peer_certificates_and_authorities_are_checked(tmp_path):
    authority = Authority(tmp_path)
    authority.sign("peer", days=3)
    flags = [*authority.server_flags("peer", prefix="peer-"), "--peer-trusted-ca-file", authority.root]
    with Cluster(("apus",), flags=flags, peer_scheme="https") as cluster:
        assert findings(doctor(cluster)[1]) == [
            f'the peer certificate "CN=peer" in {authority.path("peer.pem")} of m1 expires in 3 days',
            f'the peer CA "CN=ca" in {authority.root} of m1 expires in 30 days']


@pytest.mark.extended
def test_a_nearly_full_disk_is_reported(tmp_path):
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=250m", "tmpfs", tmp_path], check=False).returncode:
        pytest.skip("needs the right to mount")
    try:
        cluster = Cluster(("apus",))
        cluster.members[0].data = tmp_path / "data"
        with cluster:
            assert "free on the disk of its" in doctor(cluster)[1]["space"]["findings"][0]["finding"]
    finally:
        subprocess.run(["umount", "-l", tmp_path], check=False)


@pytest.mark.extended
def test_a_member_in_standby_is_diagnosed_from_its_metrics():
    with Cluster(("apus",)) as cluster:
        member = cluster.members[0]
        cluster.ctl("put", "a-key-to-damage", "value", check=True)
        member.stop()
        flip(member, "a-key-to-damage")
        member.start().wait_log("in standby")
        _, checks = doctor(cluster)
        assert "it is in standby" in checks["cluster"]["findings"][0]["finding"]
        assert f"the store of {member.endpoint} is damaged" in checks["integrity"]["findings"][0]["finding"]


@pytest.mark.extended
def test_the_age_of_the_backup_is_shown(tmp_path):
    with Cluster(("apus",), flags=[f"--backup-to=file://{tmp_path}"]) as cluster:
        cluster.ctl("put", "key", "value", check=True)
        until(lambda: cluster.members[0].metric("apus_backup_last_revision") == 2
              and cluster.members[0].metric("apus_backup_restorable") == 1)
        backup = doctor(cluster)[1]["backup"]
        assert all("same disk" in str(each) for each in backup["findings"]) and "old (revision 2); the newest full snapshot is" in backup["seen"]


@pytest.mark.extended
def test_doctor_explains_a_login_that_fails_for_lack_of_a_quorum():
    with Cluster(flags=["--bcrypt-cost=4"]) as cluster:
        for command in ("user add root:pw", "user grant-role root root", "auth enable"):
            cluster.ctl(*command.split(), check=True)
        survivor, *others = cluster.members
        for member in others:
            member.kill()
        until(lambda: survivor.metric("etcd_server_has_leader") == 0)
        _, checks = doctor(cluster, "--user=root:pw", endpoints=[survivor.endpoint])
        assert any("has no leader" in text for text in findings(checks))


def test_top_behind_a_port_forward():
    cluster = Cluster()
    for member, port in zip(cluster.members, free_ports(3)):
        member.flags = [f"--advertise-client-urls=http://127.0.0.1:{port}"]  # nothing listens there
    with cluster:
        reached = cluster.members[0]
        until(lambda: roles([reached.endpoint]) in (
            {"m1": role, "m2": "unreachable", "m3": "unreachable"} for role in ("leader", "follower")), 60)
        cluster.members[2].kill()
        until(lambda: roles([reached.endpoint]).get("m3") == "down", 60)


def test_top_fits_a_terminal_escapes_names_and_writes_nothing():
    name = HOSTILE + "-" + "long" * 12 + "-0"
    cluster = Cluster(("apus",))
    member = cluster.members[0]
    member.name, cluster.initial_cluster = name, f"{name}={member.peer_url}"
    with cluster:
        screen = until(lambda: "leader" in (text := on_terminal(cluster.endpoints, "top", "--count=1")) and text, 60)
        assert max(map(len, screen.splitlines())) <= 80 and "long-0" in screen
        table = on_terminal(cluster.endpoints, "member", "list", "-w", "table")
        assert ESCAPED in table
        assert not {"\x1b", "\u202e"} & set(screen + table + apusctl(cluster.endpoints, "doctor", "--interval=0s"))
        assert HOSTILE in apusctl(cluster.endpoints, "member", "list", "-w", "table")

        def is_idle_during_top():
            """A top that appended to the Raft log would show its own entry as lag."""
            before = member.status()["raftIndex"]
            return [row["LAG"] for row in top(cluster.endpoints).values()] == ["0"] and member.status()["raftIndex"] == before
        until(is_idle_during_top, 60)
