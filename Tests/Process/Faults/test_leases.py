"""What a member says of leases when others know more than it does: its disk is behind, or it is cut off."""

import contextlib

import grpc
import pytest
from kit import until

from .calls import Calls
from .injectors import FaultCluster


@pytest.fixture
def members():
    """Calls at a leader whose syncs take two seconds, and at a follower. Both know lease 1."""
    # Without the gate nothing is renewed for having waited too long.
    flags = ["--election-timeout=5000", "--feature-gates=FastLeaseKeepAlive=false", "--leader-handover=false"]
    with FaultCluster(3, flags, shimmed=True) as cluster, contextlib.ExitStack() as stack:
        leading = until(cluster.leader_now)
        leader, follower = Calls(leading, stack), Calls(next(each for each in cluster.members if each is not leading), stack)
        follower.grant(1)
        leading.disk(("sync", "/wal/", "delay", 2000, -1))
        yield leader, follower


def test_a_lease_that_a_follower_has_revoked_is_not_renewed(members):
    leader, follower = members
    assert leader.renew(1) == 600
    follower.revoke(1)
    follower.put()
    assert leader.renew(1) == 0


def test_a_lease_that_a_follower_has_granted_is_renewed(members):
    leader, follower = members
    follower.grant(2)
    assert leader.renew(2) == 600


def test_a_key_that_a_follower_has_attached_is_listed(members):
    leader, follower = members
    follower.put(lease=1)
    assert leader.look_up(1).keys == [b"k"]


@contextlib.contextmanager
def stalling(is_leader, milliseconds=6000):
    """Calls at a member whose next sync takes very long, and at another one. Both know lease 1."""
    with FaultCluster(3, shimmed=True) as cluster, contextlib.ExitStack() as stack:
        leading = until(cluster.leader_now)
        members = [leading, next(each for each in cluster.members if each is not leading)]
        stalled, other = (Calls(each, stack) for each in (members if is_leader else reversed(members)))
        other.grant(1)
        # A disk that has proved to be quick is synced by the loop itself.
        for _ in range(200):
            stalled.put()
        stalled.member.disk(("sync", "/wal/", "delay", milliseconds, 1))
        yield stalled, other


@pytest.mark.parametrize("is_leader", [True, False])
def test_a_member_whose_disk_stalls_renews_leases(is_leader):
    with stalling(is_leader) as (stalled, other):
        other.put()
        assert stalled.renew(1, timeout=5) == 600


def test_a_leader_whose_disk_stalls_gives_way():
    with stalling(is_leader=True, milliseconds=10_000) as (stalled, other):
        old = stalled.member.status(5).header.member_id
        revision = other.put()
        other.grant(2)
        until(lambda: other.member.status(5).leader not in (0, old), 30)
        assert other.renew(2) == 600
        assert "handing over the leadership" in stalled.member.log_text()
        until(lambda: stalled.revision() == revision)


def test_a_leader_that_is_cut_off_does_not_deny_the_leases_of_its_successor():
    cluster = FaultCluster(3, proxied=True)
    old, *others = cluster.members
    old.flags = ["--election-timeout=30000"]  # so that it goes on to think that it leads
    with cluster, contextlib.ExitStack() as stack:
        cluster.ctl("move-leader", f"{old.status(5).header.member_id:x}", check=True)
        cut_off, other = Calls(old, stack), Calls(others[0], stack)
        cluster.links({pair: {"hold": True} for each in others for pair in ((old.name, each.name), (each.name, old.name))})
        until(lambda: others[0].status(5).leader in {each.status(5).header.member_id for each in others})
        other.grant(1)
        for ask in (cut_off.renew, cut_off.look_up):
            with pytest.raises(grpc.RpcError):
                ask(1, timeout=0.5)
        status = old.status(5)
        assert status.leader == status.header.member_id
        cluster.links(None)
        assert cut_off.renew(1) == 600
        assert (cut_off.renew(2), other.renew(2), other.look_up(2).TTL) == (0, 0, -1)
