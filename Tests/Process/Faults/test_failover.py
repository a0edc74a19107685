"""Clients do not notice a failover: no call fails, and none is applied twice.

No test measures time. Where an election must come early, the election timeout is longer than the calls' deadlines.
"""

import signal
import time

import grpc
import pytest
from kit import Background, Cluster, until

from .injectors import FaultCluster
from .topology import API, DEADLINE, channel, links, roles, status


def patient(cluster):
    """Only the first member has a short election timeout, so it leads, and no timeout replaces it during a test."""
    for member in cluster.members[1:]:
        member.flags = ["--election-timeout=30000", "--initial-election-tick-advance=false"]
    return cluster


class Load(Background):
    """Threads whose every write would fail, or leave a trace, if it were applied twice."""

    def __init__(self, members, policy="round_robin", metadata=()):
        super().__init__(threads=8)
        self.channel, self.options = channel(members, policy), {"timeout": DEADLINE, "metadata": metadata}

    def __enter__(self):
        self.start().advance()
        return self

    def __exit__(self, *_):
        with self.channel:
            self.stop()

    def advance(self):
        """Waits until every thread has done a whole round more."""
        before = list(self.steps)
        self.wait_until(lambda: all(now > then + 1 for now, then in zip(self.steps, before)))

    def step(self, thread, _):
        rpc, kv, leases, options = API.rpc, API.grpc.KVStub(self.channel), API.grpc.LeaseStub(self.channel), self.options
        key = b"%d/%d" % (id(self), thread)
        lease = leases.LeaseGrant(rpc.LeaseGrantRequest(TTL=60), **options).ID
        put = rpc.PutRequest(key=key, lease=lease)
        assert kv.Txn(rpc.TxnRequest(compare=[rpc.Compare(key=key, version=0)], success=[rpc.RequestOp(request_put=put)]), **options).succeeded
        kv.Put(put, **options)
        assert kv.Range(rpc.RangeRequest(key=key), **options).kvs[0].version == 2
        assert leases.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease), **options).grantedTTL == 60
        assert kv.DeleteRange(rpc.DeleteRangeRequest(key=key), **options).deleted == 1
        leases.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease), **options)


@pytest.mark.parametrize("make", [
    pytest.param(lambda: Cluster(["apus"] * 5, ["--peer-auto-tls"], peer_scheme="https"), id="five with TLS"),
    pytest.param(lambda: FaultCluster(3, proxied=True), id="three behind proxies"),
])
def test_a_killed_leader_is_replaced_without_a_timeout(make):
    with patient(make()) as cluster:
        leader, *followers = cluster.members
        with Load(followers, metadata=[("hasleader", "true")]) as load:
            leader.kill()
            load.advance()


def test_the_flag_leaves_the_election_to_the_timeout():
    with patient(Cluster(flags=["--fast-failover=false"])) as cluster, channel(cluster.members[1:]) as connection:
        cluster.members[0].kill()
        with pytest.raises(grpc.RpcError):
            API.grpc.KVStub(connection).Put(API.rpc.PutRequest(key=b"k"), timeout=1)


def test_a_hung_leader_fails_no_call_not_even_of_its_own_clients():
    with Cluster() as cluster:
        leader, followers = roles(cluster.members)
        with Load(followers) as elsewhere, Load([leader]) as own:
            leader.signal(signal.SIGSTOP)
            elsewhere.advance()
            leader.signal(signal.SIGCONT)
            own.advance()


def test_a_broken_link_deposes_nobody_and_fails_no_call():
    with patient(FaultCluster(3, proxied=True)) as cluster:
        leader, *followers = cluster.members
        term = status(leader).raftTerm
        for follower in followers:
            with Load([follower]) as load:
                # The proposals that the proxy holds are lost when it closes the connections.
                with links(cluster, leader, [follower], "hold"):
                    time.sleep(0.1)
                    with links(cluster, leader, [follower], "refuse"):
                        time.sleep(0.4)
                load.advance()
        assert status(leader).raftTerm == term


def test_a_lease_lasts_as_long_as_a_deposed_leader_has_promised():
    with FaultCluster(3, proxied=True) as cluster:
        leader, followers = roles(cluster.members)
        with channel([leader]) as old, channel(followers) as new:
            leases, kv = API.grpc.LeaseStub(old), API.grpc.KVStub(new)
            promised = time.monotonic() + 2
            lease = leases.LeaseGrant(API.rpc.LeaseGrantRequest(TTL=2), timeout=DEADLINE).ID
            kv.Put(API.rpc.PutRequest(key=b"lock", lease=lease), timeout=DEADLINE)

            def renew():
                sent = time.monotonic()
                return sent + next(leases.LeaseKeepAlive(iter([API.rpc.LeaseKeepAliveRequest(ID=lease)]), timeout=1)).TTL

            renew()
            with links(cluster, leader, followers, "refuse"):
                with pytest.raises(grpc.RpcError):
                    while True:
                        promised = renew()
                until(lambda: not kv.Range(API.rpc.RangeRequest(key=b"lock"), timeout=DEADLINE).count)
                assert time.monotonic() >= promised


@pytest.mark.parametrize(("is_leader", "rule"), [(True, "hold"), (False, "hold"), (False, "refuse")])
def test_calls_given_up_at_a_cut_off_member_release_no_lock_later(is_leader, rule):
    with FaultCluster(3, proxied=True) as cluster:
        leader, followers = roles(cluster.members)
        cut_off, *others = [leader, *followers] if is_leader else [*followers, leader]
        with channel([cut_off]) as old, channel(others) as new:
            there, here, kv = API.lock_grpc.LockStub(old), API.lock_grpc.LockStub(new), API.grpc.KVStub(new)

            def lock(stub, name, lease):
                return stub.Lock.future(API.lock.LockRequest(name=name, lease=lease), timeout=30)

            def keys():
                return [each.key for each in kv.Range(API.rpc.RangeRequest(key=b"a", range_end=b"d"), timeout=DEADLINE).kvs]

            for lease in (1, 2):
                API.grpc.LeaseStub(new).LeaseGrant(API.rpc.LeaseGrantRequest(ID=lease, TTL=90), timeout=DEADLINE)
            for name, lease in ((b"a", 1), (b"b", 2), (b"c", 1)):
                lock(here, name, lease).result()
            waiting = [lock(there, name, 2) for name in (b"a", b"c")]
            until(lambda: len(keys()) == 5)
            API.grpc.KVStub(old).Range(API.rpc.RangeRequest(key=b"a"), timeout=DEADLINE)
            with links(cluster, cut_off, others, rule):
                for call in waiting:
                    call.cancel()
                with pytest.raises(grpc.RpcError):
                    there.Unlock(API.lock.UnlockRequest(key=b"b/2"), timeout=0.3)
                for key in (b"a/1", b"b/2"):
                    here.Unlock(API.lock.UnlockRequest(key=key), timeout=DEADLINE)
                    lock(here, key[:1], 2).result()
            # The key that still waits is removed, and those that hold a lock stay.
            until(lambda: b"c/2" not in keys())
            assert keys() == [b"a/2", b"b/2", b"c/1"]


def test_a_rolling_restart_fails_no_call():
    with Cluster() as cluster, Load(cluster.members) as spread, Load(cluster.members, "pick_first") as pinned:
        for member in cluster.members:
            member.stop()
            member.start().wait_ready()
            spread.advance()
            pinned.advance()


def test_a_call_that_waits_for_a_lock_is_handed_back_and_leaves_no_key():
    """gRPC for Go repeats a refused stream by itself, whereas gRPC for Python leaves that to its caller."""
    with Cluster() as cluster, channel(cluster.members, "pick_first") as connection:
        leases, locks, kv = API.grpc.LeaseStub(connection), API.lock_grpc.LockStub(connection), API.grpc.KVStub(connection)
        first, second = (leases.LeaseGrant(API.rpc.LeaseGrantRequest(TTL=60), timeout=DEADLINE) for _ in range(2))
        held = locks.Lock(API.lock.LockRequest(name=b"a", lease=first.ID), timeout=DEADLINE)
        waiting = locks.Lock.future(API.lock.LockRequest(name=b"a", lease=second.ID), timeout=30)
        until(lambda: kv.Range(API.rpc.RangeRequest(key=b"a", range_end=b"b"), timeout=DEADLINE).count == 2)
        next(each for each in cluster.members if status(each).header.member_id == first.header.member_id).stop()
        assert "error code 7" in waiting.exception().details()
        assert [row.key for row in kv.Range(API.rpc.RangeRequest(key=b"a", range_end=b"b"), timeout=DEADLINE).kvs] == [held.key]
        locks.Unlock(API.lock.UnlockRequest(key=held.key), timeout=DEADLINE)
        assert locks.Lock(API.lock.LockRequest(name=b"a", lease=second.ID), timeout=DEADLINE).key == b"a/%x" % second.ID
