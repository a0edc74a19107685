"""apusctl doctor on clusters of either kind, well and unwell."""

import contextlib
import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from kit import BUILD, Cluster, until, users
from kit.certificates import Authority
from kit.client import get, put_each
from kit.diagnosis import doctor, findings
from kit.ports import free_ports
from kit.slow_syncs import SlowSyncs

KINDS = {"apus": ("apus",) * 3, "etcd34": ("etcd34",) * 3, "etcd35": ("etcd35",) * 3}


@pytest.mark.parametrize("kind", KINDS)
def test_a_healthy_cluster(kind):
    with Cluster(KINDS[kind]) as cluster:
        for index in range(30):
            cluster.ctl("put", f"key/{index}", "value" * index, check=True)
        _, checks = doctor(cluster)
        assert findings(checks) == []
        assert checks["members"]["seen"].startswith("3 of 3 answer within ")
        assert "leads in term" in checks["leader"]["seen"]
        assert checks["clocks"]["seen"] == "the clocks of 3 members agree within about two seconds"
        assert checks["values"]["seen"].endswith("30 changes; the largest value is 145 B")
        assert checks["alarms"]["seen"] == "no active alarms"
        assert checks["backup"]["state"] == "unseen"
        # What could not be seen is said.
        assert all(check["seen"] or check["unseen"] for check in checks.values())


def test_for_people():
    with Cluster(("apus",)) as cluster:
        done = subprocess.run([str(BUILD / "apusctl"), "--endpoints", cluster.endpoints[0], "doctor", "--interval=0s"],
                              capture_output=True, text=True, timeout=30, check=False)
        lines = done.stdout.splitlines()
        assert lines[0].startswith("ok        members       1 of 1 answer within ")
        assert lines[-1] == "No problems found." and done.returncode == 0, done.stdout


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_what_is_wrong_is_named(kind):
    flags = [f"--quota-backend-bytes={16 << 20}"]
    with Cluster(KINDS[kind], flags=flags) as cluster:
        value = "v" * 1_200_000
        for _ in range(20):
            if cluster.ctl("put", "large", stdin=value).returncode != 0:
                break
        # The files of etcd differ in size, and the member that has reached the quota must still answer.
        down = min(cluster.followers(), key=lambda member: member.status()["dbSize"])
        down.kill()
        code, checks = doctor(cluster)
        assert code == 1
        assert any(f"{down.name} (" in text and "does not answer" in text for text in findings(checks))
        assert checks["alarms"]["state"] == "critical"
        assert "NOSPACE is raised by" in checks["alarms"]["findings"][0]["finding"]
        assert 'the value of "large" is 1.2 MB' in findings(checks)
        assert checks["space"]["state"] == "warning"


def test_a_disk_that_becomes_slow_and_then_hangs():
    cluster = Cluster(("apus",))
    syncs = SlowSyncs(cluster.members[0].start)
    with contextlib.ExitStack() as stack:
        stack.push(cluster)
        put_each(cluster.endpoints, [("key", "fast")] * 1500)
        syncs.delay = lambda: 0.5
        put_each(cluster.endpoints, [("key", "slow")] * 9)
        assert "WAL fsyncs" in str(doctor(cluster)[1]["disk"]["findings"])

        syncs.delay = lambda: 8
        stack.enter_context(ThreadPoolExecutor()).submit(put_each, cluster.endpoints, [("key", "stuck")])
        until(lambda: cluster.members[0].metric("etcd_server_proposals_pending"))
        assert "has finished no WAL fsync" in str(doctor(cluster, "--interval=2s", "--keys=false")[1]["disk"]["findings"])


def test_the_checkup_of_the_web_ui_needs_a_login_and_takes_any_figures():
    figures = json.dumps({"time": 1e30, "window": 3, "members": [{
        "id": "1", "status": {"leader": "1"}, "metrics": "etcd_server_leader_changes_seen_total 1\nprocess_start_time_seconds 1"}]})
    with Cluster(("apus",), ["--bcrypt-cost=4"]) as cluster:
        def judge(**headers):
            return get(cluster.members[0].client_port, "/ui/judgement", "POST", {"Content-Type": "application/json"} | headers, figures)

        assert judge()[0] == 200
        users.enable(cluster)
        assert "user name is empty" in judge()[1]
        assert "invalid auth token" in judge(Authorization="made.1")[1]
        assert judge(Authorization=users.login(cluster.endpoints[0]))[0] == 200


def test_versions_differ():
    with Cluster(("etcd35", "etcd34", "etcd34")) as cluster:
        _, checks = doctor(cluster)
        assert "3.5.1" in checks["versions"]["findings"][0]["finding"]


def test_without_rights_the_rest_is_seen():
    with Cluster(("apus",), flags=["--bcrypt-cost=4"]) as cluster:
        cluster.ctl("put", "key", "value", check=True)
        for words in (["user", "add", "root:pw"], ["user", "grant-role", "root", "root"], ["user", "add", "small:pw"],
                      ["auth", "enable"]):
            cluster.ctl(*words, check=True)
        _, checks = doctor(cluster, environment={"ETCDCTL_USER": "small:pw"})
        assert checks["values"]["state"] == "unseen" and "permission denied" in checks["values"]["unseen"][0]
        assert checks["members"]["state"] == "ok"
        _, checks = doctor(cluster, environment={"ETCDCTL_USER": "root:pw"})
        assert checks["values"]["state"] == "ok"


@pytest.mark.parametrize("has_metrics", [True, False])
def test_a_certificate_near_its_end(tmp_path, has_metrics):
    authority = Authority(tmp_path)
    certificate, key = authority.sign("server", days=9)
    flags = [f"--cert-file={certificate}", f"--key-file={key}"]
    if not has_metrics:
        flags.append(f"--listen-client-http-urls=https://127.0.0.1:{free_ports(1)[0]}")
    with Cluster(("apus",), flags=flags, client_scheme="https") as cluster:
        _, checks = doctor(cluster, "--cacert", authority.root, endpoints=[f"https://{cluster.endpoints[0]}"])
        assert "expires in 9 days" in checks["certificates"]["findings"][0]["finding"]


def test_initial_flags_with_outdated_peer_urls():
    with Cluster() as cluster:
        first, second = cluster.followers()
        first.initial_cluster = cluster.initial_cluster.replace(second.peer_url, second.peer_url.replace("http", "https"))
        second.initial_cluster = cluster.initial_cluster.replace(first.peer_url, f"http://localhost:{first.peer_port}")
        for member in (second, first):
            member.stop()
            member.start().wait_ready()
        first.wait_log("peer URLs that are no longer in use")
        assert [each["finding"] for each in doctor(cluster)[1]["cluster"]["findings"]] == [
            f"the --initial-* flags of {first.name} have outdated peer URLs for 1 member"]


def test_nobody_answers():
    done = subprocess.run([str(BUILD / "apusctl"), "--endpoints", "127.0.0.1:1", "--command-timeout=1s", "doctor"],
                          capture_output=True, text=True, timeout=30, check=False, env=os.environ)
    assert done.returncode == 1 and "Error:" in done.stderr
