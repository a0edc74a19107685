"""A learner with --serving-learner serves as a follower does, and tells its clients when it is cut off."""

import signal
import subprocess

import grpc
import pytest
from kit import APUSCTL, RELEASES, Cluster, protos, until
from kit.client import Client, get
from kit.diagnosis import doctor, findings
from kit.users import check_rights, enable, post

# A sole voter holds no elections, so these only shorten the wait for the end of a watch.
QUICK = ["--heartbeat-interval=50", "--election-timeout=250"]


def add_learner(cluster, name, *flags):
    learner = cluster.add("apus", name, learner=True, flags=flags)
    learner.wait_ready()
    return learner


@pytest.mark.parametrize("kind", ["apus", "etcd35", *(pytest.param(kind, marks=pytest.mark.extended) for kind in RELEASES)])
def test_it_serves_every_kind_of_call(kind):
    with Cluster([kind], ["--bcrypt-cost=4"]) as cluster:
        voter, learner = cluster.members[0], add_learner(cluster, "replica", "--serving-learner")

        def ctl(*arguments):
            return cluster.ctl("--command-timeout=30s", *arguments, endpoints=[learner.endpoint], check=True).stdout

        client = Client(protos.load(), learner.endpoint)
        events = client.watch_with_leader(b"k", timeout=60)
        post(voter, "kv/put", key=b"k", value=b"at the voter")
        assert client.get(b"k", timeout=30).kvs[0].value == b"at the voter"
        lease = ctl("lease", "grant", "600").split()[1]
        ctl("put", "k", "at the learner", "--lease", lease)
        assert [next(events).events[0].kv.value for _ in range(2)] == [b"at the voter", b"at the learner"]
        assert "TTL(600)" in ctl("lease", "keep-alive", "--once", lease)
        assert "keys([k])" in ctl("lease", "timetolive", "--keys", lease)
        assert ctl("lock", "mutex", "echo", "held") == "held\n"
        assert [each.get("isLearner") for each in post(learner, "cluster/member/list")["members"]].count(True) == 1
        ctl("defrag")
        ctl("endpoint", "health", "--cluster")
        assert get(learner.client_port, "/readyz")[0] == 200
        enable(cluster, endpoints=[learner.endpoint])
        check_rights(cluster, learner.endpoint)


def test_only_it_serves_and_notices_that_it_is_cut_off():
    with Cluster(["apus"], [*QUICK, "--max-learners=2"]) as cluster:
        voter = cluster.members[0]
        learner, standby = add_learner(cluster, "replica", "--serving-learner"), add_learner(cluster, "standby", "--permanent-learner")
        assert "not supported for learner" in post(standby, "kv/put", key=b"k")["message"]
        assert get(standby.client_port, "/readyz")[0] == 503
        checks = doctor(cluster, endpoints=[learner.endpoint])[1]
        assert checks["members"]["seen"].startswith("3 of 3") and not [each for each in findings(checks) if "learner" in each], checks
        verify = subprocess.run([APUSCTL, "--endpoints", learner.endpoint, "member", "verify", "standby"],
                                capture_output=True, text=True, timeout=60, env={}, check=False)
        assert "has the same data" in verify.stdout, verify

        client = Client(protos.load(), learner.endpoint)
        events = client.watch_with_leader(b"k", timeout=60)
        voter.signal(signal.SIGSTOP)
        with pytest.raises(grpc.RpcError, match="no leader"):
            next(events)
        assert "RAFT NO LEADER" in get(learner.client_port, "/health")[1]
        assert standby.status()["leader"]
        voter.signal(signal.SIGCONT)
        until(lambda: "header" in post(learner, "kv/put", key=b"k"), 30, "a write")


@pytest.mark.extended
def test_its_quota_stops_only_its_own_clients_and_it_can_be_promoted():
    with Cluster(["apus"]) as cluster:
        voter, learner = cluster.members[0], add_learner(cluster, "replica", "--serving-learner", "--quota-backend-bytes=1000000")
        assert "database space exceeded" in post(learner, "kv/put", key=b"k", value=bytes(1_100_000))["message"]
        assert "alarms" not in post(voter, "maintenance/alarm") and "kvs" not in post(voter, "kv/range", key=b"k")
        until(lambda: learner.metric("apus_serving_learner") == learner.metric("apus_permanent_learner") == 1)
        cluster.promote("replica")
        until(lambda: learner.metric("apus_serving_learner") == 0)
        cluster.move_leader(learner)
        assert cluster.leader() is learner
