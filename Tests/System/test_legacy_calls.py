"""Clients that rely on calls which older etcd releases allow without permission."""

import subprocess

import pytest
from diagnosis import doctor
from harness import BUILD, Cluster
from users import ROOT, enable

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


def test_an_unknown_call_is_refused(tmp_path):
    done = subprocess.run([BUILD / "apus", "--auth-legacy-calls=MemberList"], cwd=tmp_path, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode != 0 and "use one or more of member-list,compact" in done.stderr


def test_doctor_names_the_clients_before_a_migration():
    with Cluster(("etcd35",), flags=["--bcrypt-cost=4"]) as cluster:
        assert "Patroni" not in str(doctor(cluster, "--keys=false")[1]["clients"])
        enable(cluster)
        assert "Patroni" in clients_check(cluster)["unseen"][0]
