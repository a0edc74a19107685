"""Clients that rely on calls which older etcd releases allow without permission."""

import subprocess

import pytest
from kit import BUILD, Cluster
from kit.client import get
from kit.diagnosis import doctor
from kit.users import ROOT, enable

APP = ("--user", "app:pw")


def clients_check(cluster):
    return doctor(cluster, *ROOT, "--keys=false")[1]["clients"]


@pytest.mark.parametrize("allowed", ["", "member-list", "compact,member-list"])
def test_the_flag_allows_exactly_the_listed_calls(allowed):
    with Cluster(("apus",), flags=["--bcrypt-cost=4", f"--auth-legacy-calls={allowed}"]) as cluster:
        (member,) = cluster.members
        enable(cluster)
        cluster.ctl(*APP, "put", "app/k", "v", check=True)
        for revision in ("1", "2"):
            assert (cluster.ctl(*ROOT, "endpoint", "status", "--cluster").returncode == 0) == ("member-list" in allowed)
            assert (cluster.ctl(*APP, "compaction", revision).returncode == 0) == ("compact" in allowed)
        assert "user name is empty" in cluster.ctl("compaction", "2").stderr
        assert "user name is empty" in cluster.ctl("endpoint", "status").stderr
        assert "permission denied" in cluster.ctl(*APP, "defrag").stderr
        assert len(clients_check(cluster)["findings"]) == ("member-list" not in allowed) + ("compact" not in allowed)
        member.stop()
        for call in ("member-list", "compact"):
            assert (f"or set --auth-legacy-calls={call}" in member.log_text()) == (call not in allowed)


def test_status_can_be_allowed_and_every_other_refusal_is_explained():
    with Cluster(("apus",), flags=["--bcrypt-cost=4"]) as cluster:
        (member,) = cluster.members
        enable(cluster)
        for _ in range(2):
            assert "user name is empty" in cluster.ctl("endpoint", "status").stderr
        assert "--auth-legacy-calls=status" in str(clients_check(cluster)["findings"])
        member.wait_log("or set --auth-legacy-calls=status")
        member.stop()
        member.flags = ["--auth-legacy-calls=status"]
        member.start().wait_ready()
        cluster.ctl("endpoint", "status", check=True)
        for path, method in {
                "cluster/member/list": "MemberList", "kv/compaction": "Compact", "maintenance/alarm": "Alarm", "lease/grant": "LeaseGrant",
                "lease/revoke": "LeaseRevoke", "lease/keepalive": "LeaseKeepAlive", "lease/timetolive": "LeaseTimeToLive",
                "lease/leases": "LeaseLeases", "maintenance/transfer-leadership": "MoveLeader", "maintenance/downgrade": "Downgrade"}.items():
            assert "user name is empty" in get(member.client_port, f"/v3/{path}", "POST", body="{}")[1]
            member.wait_log(f'/{method}","client":"address:127.0.0.1"')


def test_an_unknown_call_is_refused(tmp_path):
    done = subprocess.run([BUILD / "apus", "--auth-legacy-calls=MemberList"], cwd=tmp_path, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode > 0 and "use one or more of member-list,compact" in done.stderr


def test_doctor_names_the_clients_before_a_migration():
    with Cluster(("etcd35",), flags=["--bcrypt-cost=4"]) as cluster:
        assert "Patroni" not in str(doctor(cluster, "--keys=false")[1]["clients"])
        enable(cluster)
        assert "Patroni" in clients_check(cluster)["unseen"][0]
