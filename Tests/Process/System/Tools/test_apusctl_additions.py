"""The flags of apusctl that save a script from cutting a revision or an ID out of another command's output."""

import subprocess

import pytest
from kit import APUSCTL, Cluster, open_channel


@pytest.fixture(scope="module", params=["apus", "etcd35"])
def cluster(request):
    with Cluster((request.param,)) as running:
        yield running


def ctl(cluster, *arguments, stdin="", code=0):
    done = subprocess.run([APUSCTL, "--endpoints", cluster.endpoints[0], *arguments], input=stdin, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == code, done.stderr
    return (done.stderr if code else done.stdout).strip()


def test_compacting_to_the_current_revision(cluster):
    ctl(cluster, "put", "key", "old")
    old = int(ctl(cluster, "get", "missing", "--print-revision-only"))
    ctl(cluster, "put", "key", "new")
    assert "not both" in ctl(cluster, "compact", "--current", "1", code=128)
    assert ctl(cluster, "get", "key", f"--rev={old}") == "key\nold"
    assert ctl(cluster, "compact", "--current") == f"compacted revision {old + 1}"
    assert ctl(cluster, "compact", "--current") == f"revision {old + 1} is already compacted"
    assert "has been compacted" in ctl(cluster, "compact", str(old + 1), code=1)
    assert "has been compacted" in ctl(cluster, "get", "key", f"--rev={old}", code=1)


@pytest.mark.parametrize("lease", [None, 0x12, 0x1234567890123456, 2234567890123456], ids=["granted", "padded", "no-letter", "16-decimal-digits"])
def test_comparing_a_lease_in_either_base(api, cluster, lease):
    if lease:
        with open_channel(cluster.members[0].endpoint) as channel:
            api.grpc.LeaseStub(channel).LeaseGrant(api.rpc.LeaseGrantRequest(ID=lease, TTL=600), timeout=30)
    printed = f"{lease:016x}" if lease else ctl(cluster, "lease", "grant", "600", "--print-id-only")
    ctl(cluster, "put", "leased", "value", "--lease", printed)
    for text in (printed, printed.lstrip("0").upper(), int(printed, 16), f"{int(printed, 16):016}"):
        assert ctl(cluster, "txn", stdin=f'lease("leased") = "{text}"\n\n\n\n') == "SUCCESS"
        assert ctl(cluster, "txn", stdin=f'lease("missing") = "{text}"\n\n\n\n') == "FAILURE"


def test_a_lease_that_exists_in_both_bases_is_the_hexadecimal_one(api, cluster):
    with open_channel(cluster.members[0].endpoint) as channel:
        for lease in (0x70, 70):
            api.grpc.LeaseStub(channel).LeaseGrant(api.rpc.LeaseGrantRequest(ID=lease, TTL=600), timeout=30)
    for lease, outcome in ((0x70, "SUCCESS"), (70, "FAILURE")):
        ctl(cluster, "put", "leased", "value", f"--lease={lease:x}")
        assert ctl(cluster, "txn", stdin='lease("leased") = "70"\n\n\n\n') == outcome


def test_choosing_a_member_by_name(cluster):
    member, = cluster.members
    identifier = ctl(cluster, "member", "list").split(",")[0]
    assert f"{identifier} updated" in ctl(cluster, "member", "update", "--name", member.name, "--peer-urls", member.peer_url)
    assert "not both" in ctl(cluster, "member", "remove", "--name", member.name, identifier, code=128)
    # A member that has not started has no name, and an unset shell variable must not select it.
    ctl(cluster, "member", "add", "new", "--learner", "--peer-urls", cluster.new_member("apus", "new").peer_url)
    for name in ("", "unknown"):
        assert "no member is named" in ctl(cluster, "member", "remove", "--name", name, code=128)
