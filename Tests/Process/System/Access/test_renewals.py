"""Lease renewals whose token or permission ends."""

import time

import grpc
import pytest
from kit import Cluster, until
from kit.diagnosis import doctor
from kit.streams import code_of, connected, renewer
from kit.users import ROOT, enable, jwt_flag, login, post


def leased_key(member, token):
    lease = int(post(member, "lease/grant", token, TTL=600)["ID"])
    assert "header" in post(member, "kv/put", token, key=b"app/k", lease=lease)
    return lease


def test_an_open_stream_outlives_its_token_but_not_its_permission(api, tmp_path):
    with (Cluster(("apus",) * 2, ["--bcrypt-cost=4", jwt_flag(tmp_path) + ",ttl=8s"]) as cluster,
          connected(api, member := cluster.leader()) as at_leader, connected(api, cluster.followers()[0]) as at_follower):
        def change(*lines):
            for line in lines:
                cluster.ctl(*ROOT, *line.split(), stdin="new\n", check=True)
            cluster.wait_applied()

        enable(cluster)
        token = login(member.endpoint)
        lease = leased_key(member, token)
        streams = [renewer(api, client, lease, metadata=[("token", token)]) for client in (at_leader, at_follower) * 2]
        change("role add unrelated")
        assert post(member, "lease/keepalive", token, ID=lease)["result"]["TTL"] == "600"
        until(lambda: "error" in post(member, "maintenance/status", token), 20)
        change("user passwd app --interactive=false")
        assert [renew() for renew in streams] == [600] * 4
        assert "invalid auth token" in str(post(member, "lease/keepalive", token, ID=lease))
        change("user revoke-role app app")
        assert [code_of(renew) for renew in streams[:2]] == [grpc.StatusCode.PERMISSION_DENIED] * 2
        change("user delete app", "user add app:other", "user grant-role app app")
        assert [code_of(renew) for renew in streams[2:]] == [grpc.StatusCode.PERMISSION_DENIED] * 2
        findings = str(doctor(cluster, *ROOT, "--keys=false")[1]["clients"]["findings"])
        for text in ("address:127.0.0.1", "user:app", "--auth-legacy-calls=lease-keepalive"):
            assert text in findings
            member.wait_log(text)


@pytest.mark.extended
def test_renewals_keep_a_simple_token_alive(api):
    with Cluster(("apus",), ["--bcrypt-cost=4", "--auth-token-ttl=3"]) as cluster, connected(api, member := cluster.members[0]) as client:
        enable(cluster)
        token = login(member.endpoint)
        renew = renewer(api, client, leased_key(member, token), metadata=[("token", token)])
        for _ in range(20):
            time.sleep(0.25)
            renew()
        assert "header" in post(member, "kv/range", token, key=b"app/k")


def test_the_flag_allows_renewals_and_nothing_else_without_a_login():
    with Cluster(("apus",) * 2, ["--bcrypt-cost=4", "--auth-legacy-calls=lease-keepalive"]) as cluster:
        enable(cluster)
        lease = leased_key(cluster.members[0], login(cluster.endpoints[0]))
        for member in cluster.members:
            for token in (None, "forgotten.1", "future.99999"):
                assert post(member, "lease/keepalive", token, ID=lease)["result"]["TTL"] == "600"
                assert all("error" in post(member, f"lease/{call}", token, ID=lease) for call in ("revoke", "timetolive"))
