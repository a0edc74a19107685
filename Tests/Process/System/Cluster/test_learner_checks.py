"""A learner with wrong settings neither harms its cluster nor becomes a voter through `member replace`."""

import subprocess

import pytest
from kit import APUSCTL, Cluster, until
from kit.certificates import Authority, peer_flags
from kit.users import ROOT, enable, jwt_flag, post


def add_learner(cluster, *flags):
    """Later flags override earlier ones, and the voters are not restarted."""
    cluster.flags += flags
    learner = cluster.add("apus", "new", learner=True)
    learner.wait_ready()
    return learner


def restart(member, *flags):
    member.stop()
    member.flags = list(flags)
    member.start().wait_ready()


def replace(cluster, *flags, old="m1"):
    command = [APUSCTL, "--endpoints", cluster.members[0].client_url, *cluster.ctl_flags, "member", "replace", old, "new", "--wait=60s", *flags]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, env={}, check=False)


def expect_refusal(cluster, reason, *flags, **options):
    """On a busy machine, the command may first give up for a passing reason. It must never succeed."""
    seen = []

    def is_refused():
        seen.append(done := replace(cluster, "--wait=0s", *flags, **options))
        assert done.returncode != 0 and "Promoted" not in done.stdout, done
        return reason in done.stderr

    until(is_refused, 30, reason, details=lambda: seen[-1])


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_a_learner_only_reports_that_it_exceeds_its_quota(kind):
    with Cluster([kind]) as cluster:
        (voter,) = cluster.members
        for number in range(6):
            assert "header" in post(voter, "kv/put", key=b"%d" % number, value=bytes(500_000))
        learner = add_learner(cluster, "--quota-backend-bytes=1000000")
        assert "header" in post(voter, "kv/put", key=b"k")
        learner.wait_log("this learner exceeds its backend quota")
        expect_refusal(cluster, "higher --quota-backend-bytes")
        assert "header" in post(voter, "kv/put", key=b"k") and "alarms" not in post(voter, "maintenance/alarm")


def test_tokens_and_certificates_are_checked(tmp_path):
    authority = Authority(tmp_path)
    for name in ("server", "root", "peer", "client"):
        authority.sign(name)
    jwt = jwt_flag(tmp_path / "right")
    flags = [*authority.server_flags("server"), "--trusted-ca-file", authority.root, "--client-cert-auth", *peer_flags(authority), "--bcrypt-cost=4", jwt]
    with Cluster(["apus"], flags, client_scheme="https", peer_scheme="https", ctl_flags=authority.ctl_flags("root")) as cluster:
        enable(cluster)
        learner = add_learner(cluster, "--auth-token=simple", *authority.server_flags("client"), *authority.server_flags("peer", prefix="peer-"))
        expect_refusal(cluster, "are simple, and theirs are ES256")
        expect_refusal(cluster, "refuses the cluster's tokens", *ROOT)
        restart(learner, jwt_flag(tmp_path / "wrong"))
        expect_refusal(cluster, "have another key")
        restart(learner, jwt)
        for name, reason in (("peer", "peer.pem has expired"), ("client", "the TLS handshake with")):
            authority.sign(name, days=0)
            expect_refusal(cluster, reason)
            authority.sign(name)
        done = replace(cluster, "--dry-run")
        assert "Would promote new" in done.stdout and "not checked" not in done.stderr, done


def test_a_learner_that_a_voter_refuses_is_not_promoted(tmp_path):
    authority = Authority(tmp_path)
    for name in ("server", "new"):
        authority.sign(name)
    cluster = Cluster(["apus"] * 2, peer_flags(authority), peer_scheme="https")
    cluster.members[1].flags = ["--peer-cert-allowed-cn=server", "--leader-priority=0"]
    with cluster:
        add_learner(cluster, *authority.server_flags("new", prefix="peer-"))
        expect_refusal(cluster, "new has no link to m2")
        assert "Would remove m2" in replace(cluster, "--dry-run", old="m2").stdout
