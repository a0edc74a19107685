"""Watches and lease renewals behind the gRPC proxy, for clients that do not resume them."""

import contextlib
import itertools
import queue
import shutil
import signal
import time

import grpc
import pytest
from kit import Cluster, http2, until, users
from kit.grpc_proxy import GRPCProxy
from kit.load import resident
from kit.relay import relayed
from kit.slow_syncs import SlowSyncs
from kit.streams import client_at, code_of, connected, id_of, renewer, settled, watch, watchers

MIB = 1 << 20
WATCH = b"/etcdserverpb.Watch/Watch"


def extended(*values):
    return pytest.param(*values, marks=pytest.mark.extended)


@pytest.mark.parametrize("kind, flag", [("apus", "--namespace="), extended("apus", "--namespace=shop/"), extended("apus", "--memory-budget=2MiB"),
                                        extended("etcd35", "--namespace="), extended("etcd34", "--namespace=")])
def test_streams_outlast_their_members_and_get_each_event_once(api, kind, flag):
    with (Cluster((kind,) * 3) as cluster, GRPCProxy(cluster.endpoints, flag) as proxy, connected(api, proxy) as client,
          connected(api, proxy) as writer):
        members = {id_of(member): member for member in cluster.members}
        events, requests = watch(api, client, b"k", timeout=180)

        def ask(**request):
            requests.put(api.rpc.WatchRequest(**request))
            return next(events)

        assert [ask(create_request={"key": b"k", "watch_id": wanted}).watch_id for wanted in (0, 0, 3)] == [1, 2, 3]
        response = ask(cancel_request={"watch_id": 1})
        renew = renewer(api, client, api.grpc.LeaseStub(client.channel).LeaseGrant(api.rpc.LeaseGrantRequest(TTL=600), timeout=10).ID)
        for failure in ("hang", "stop", "kill"):
            member = members[response.header.member_id]
            member.signal(signal.SIGSTOP) if failure == "hang" else getattr(member, failure)()
            until(lambda: writer.get(b"k"), 30, despite=grpc.RpcError)
            written = [writer.put(b"k", bytes(size), timeout=30).header.revision for size in (1, 30_000, 200_000)]
            seen: dict[int, list[int]] = {0: [], 2: [], 3: []}
            while sum(map(len, seen.values())) < 9:
                response = next(events)
                assert response.events and not response.created
                seen[response.watch_id] += [event.kv.mod_revision for event in response.events]
            assert list(seen.values()) == [written] * 3 and renew() == 600
            member.signal(signal.SIGCONT) if failure == "hang" else member.start().wait_ready()
        assert ask(create_request={"key": b"k"}).watch_id == 4
        assert ask(cancel_request={"watch_id": 0}).canceled
        until(lambda: sum(map(watchers, cluster.members)) == 3)


def test_requests_under_way_and_idle_watchers_outlast_a_restart(api):
    with (Cluster(("apus",), ["--watch-progress-notify-interval=100ms"]) as cluster, GRPCProxy(cluster.endpoints) as proxy,
          connected(api, proxy) as client):
        member, = cluster.members
        events, requests = watch(api, client, b"idle", timeout=60)
        revision = [client.put(b"other", b"").header.revision for _ in range(3)][-1]
        client.kv.Compact(api.rpc.CompactionRequest(revision=revision), timeout=10)
        requests.put(api.rpc.WatchRequest(create_request={"key": b"clock", "progress_notify": True}))
        assert [next(events).watch_id for _ in range(4)] == [1] * 4
        member.signal(signal.SIGSTOP)
        for request in ({"create_request": {"key": b"late"}}, {"cancel_request": {"watch_id": 1}}):
            requests.put(api.rpc.WatchRequest(**request))
        assert code_of(client.get, b"k", timeout=0.3) == grpc.StatusCode.DEADLINE_EXCEEDED
        member.kill()
        member.start().wait_ready()
        answers = (response for response in events if response.created or response.canceled)
        assert [(answer.watch_id, answer.canceled) for answer in itertools.islice(answers, 2)] == [(2, False), (1, True)]
        client.put(b"idle", b"v", timeout=30)
        assert next(events).events[0].kv.key == b"idle"


def test_a_watch_fails_if_the_revision_has_gone_back(api):
    with Cluster(("apus",)) as cluster, GRPCProxy(cluster.endpoints) as proxy, connected(api, proxy) as client:
        member, = cluster.members
        events, _ = watch(api, client, b"k", timeout=60)
        assert client.put(b"k", b"", timeout=30).header.revision == next(events).header.revision
        member.kill()
        shutil.rmtree(member.data)
        member.start()
        assert code_of(next, events) == grpc.StatusCode.UNAVAILABLE and "gone back" in events.details()


def test_a_watch_waits_for_members_that_have_not_applied_its_last_event(api):
    with relayed(("apus",) * 3, round_trip=0.1) as cluster, GRPCProxy(cluster.endpoints) as proxy, contextlib.ExitStack() as stack:
        leader = cluster.leader()
        client = client_at(api, stack, proxy, id_of(leader))
        events, _ = watch(api, client, b"k", timeout=60)
        first = client.put(b"k", b"", timeout=30).header.revision
        assert next(events).events[0].kv.mod_revision == first
        # The followers learn of that commit only from the next leader.
        cluster.proxy.process.send_signal(signal.SIGSTOP)
        leader.kill()
        time.sleep(1)
        cluster.proxy.process.send_signal(signal.SIGCONT)
        until(lambda: client.put(b"k", b""), 30, despite=grpc.RpcError)
        assert next(events).events[0].kv.mod_revision == first + 1


@pytest.mark.extended
def test_an_idle_watcher_stays_ahead_of_compactions(api):
    with Cluster(("apus",)) as cluster, GRPCProxy(cluster.endpoints) as proxy, connected(api, proxy) as client:
        member, = cluster.members
        events, _ = watch(api, client, b"idle", timeout=120)
        revision = [client.put(b"other", b"").header.revision for _ in range(3)][-1]
        client.kv.Compact(api.rpc.CompactionRequest(revision=revision), timeout=10)
        time.sleep(32)
        member.stop()
        member.start().wait_ready()
        client.put(b"idle", b"v", timeout=30)
        assert [event.kv.key for event in next(events).events] == [b"idle"]


@pytest.mark.extended
def test_the_simple_token_of_an_active_client_stays_valid_at_all_members(api):
    with (Cluster(flags=["--bcrypt-cost=4", "--auth-token-ttl=38"]) as cluster, GRPCProxy(cluster.endpoints) as proxy,
          contextlib.ExitStack() as stack):
        leader, member = cluster.leader(), cluster.followers()[0]
        client = client_at(api, stack, proxy, id_of(member))
        users.enable(cluster)
        token = [("token", users.login(member.endpoint))]
        events, _ = watch(api, client, b"app/k", metadata=token, timeout=120)
        entries = leader.raft_index("committed")
        for _ in range(42):
            client.kv.Range(api.rpc.RangeRequest(key=b"app/k"), metadata=token, timeout=10)
            time.sleep(1)
        assert leader.raft_index("committed") == entries
        member.kill()
        cluster.ctl(*users.ROOT, "put", "app/k", "v", endpoints=[leader.endpoint], check=True)
        assert next(events).events[0].kv.value == b"v"


@pytest.mark.parametrize("obstacle", ["token", extended("compaction")])
def test_a_watch_that_no_other_member_would_accept_waits_for_its_own(api, obstacle):
    flags = ["--bcrypt-cost=4", *["--auth-token-ttl=4"] * (obstacle == "token")]
    with Cluster(flags=flags) as cluster, GRPCProxy(cluster.endpoints) as proxy, contextlib.ExitStack() as stack:
        def ctl(*words):
            cluster.ctl(*users.ROOT, *words, endpoints=[leader.endpoint], check=True)

        leader, member = cluster.leader(), cluster.followers()[0]
        client = client_at(api, stack, proxy, id_of(member))
        users.enable(cluster)
        events, _ = watch(api, client, b"app/k", metadata=[("token", users.login(member.endpoint))], timeout=60)
        if obstacle == "token":
            time.sleep(5)  # It expires.
        else:
            for words in ["put a v", "put a v", "compaction 3"]:
                ctl(*words.split())
        member.signal(signal.SIGSTOP)
        proxy.wait_log("member fails health checks")
        time.sleep(1.5)
        member.signal(signal.SIGCONT)
        ctl("put", "app/k", "v")
        assert next(events).events[0].kv.value == b"v"
        if obstacle == "token":
            member.kill()
            assert code_of(next, events) == grpc.StatusCode.UNAVAILABLE and "invalid auth token" in events.details()


def test_with_users_it_leaves_a_hanging_disk_and_causes_no_denial(api, tmp_path):
    with Cluster(flags=["--bcrypt-cost=4"]) as cluster, contextlib.ExitStack() as stack:
        leader, member = cluster.leader(), cluster.followers()[0]
        member.stop()
        member.flags = [*member.flags, f"--audit-log={tmp_path}/audit"]
        syncs = SlowSyncs(member.start)
        member.wait_ready()
        client = client_at(api, stack, stack.enter_context(GRPCProxy(cluster.endpoints)), stalled := id_of(member))
        users.enable(cluster)
        token = users.login(member.endpoint)
        events, _ = watch(api, client, b"app/k", metadata=[("token", token)], timeout=25)
        syncs.delay = lambda: 30
        # The member serves from memory until its WAL has hung for the request timeout.
        until(lambda: users.put(leader.endpoint, token) or next(events).header.member_id != stalled, 25, interval=0.5)
        assert "Range" not in (tmp_path / "audit").read_text()
        member.kill()


def test_a_stream_without_a_request_learns_that_there_is_no_leader(api):
    with Cluster(("apus",) * 2) as cluster, GRPCProxy(cluster.endpoints) as proxy, connected(api, proxy) as client:
        methods = api.grpc.WatchStub(client.channel).Watch, api.grpc.LeaseStub(client.channel).LeaseKeepAlive
        streams = [method(iter(queue.Queue().get, None), metadata=[("hasleader", "true")], timeout=30) for method in methods]
        cluster.leader().kill()
        assert [stream.details() for stream in streams] == ["etcdserver: no leader"] * 2


@pytest.mark.parametrize("count, budget, flag, drops", [(100, 64, "--namespace=", False), (60, 32, "--namespace=shop/", True),
                                                        extended(900, 512, "--namespace=", False)])
def test_stalled_watchers_stay_within_the_budget(api, count, budget, flag, drops):
    with (Cluster(("apus",)) as cluster, GRPCProxy(cluster.endpoints, f"--memory-budget={budget}MiB", flag) as proxy,
          connected(api, proxy) as client, contextlib.ExitStack() as stack):
        request = api.rpc.WatchRequest(create_request={"key": b"k"}).SerializeToString()
        for _ in range(count):
            stack.callback(http2.SlowCall(proxy.endpoint, WATCH, request).close)
        events, _ = watch(api, client, b"k", timeout=120)
        before = resident(proxy.process)
        for _ in range(3):
            assert client.put(b"k", bytes(MIB), timeout=30).header.revision == next(events).events[0].kv.mod_revision
        assert settled(lambda: resident(proxy.process)) < before + budget * MIB
        assert ("does not read its responses" in proxy.log_text()) == drops


def test_tokens_that_etcd_waits_for_leave_no_calls_behind(api):
    """etcd waits until it has applied the index in a simple token, but not for a health check or a renewal of 3.5.1."""
    with Cluster(("etcd35",) * 2, flags=["--bcrypt-cost=4"]) as cluster:
        users.enable(cluster)
        with GRPCProxy(cluster.endpoints) as proxy, connected(api, proxy) as client:
            check = client.channel.unary_unary("/grpc.health.v1.Health/Check")
            check(b"", timeout=10)
            before = [member.metric("go_goroutines") for member in cluster.members]
            for number in range(100):
                token = [("token", f"x{number}.99999999")]
                check(b"", metadata=token, timeout=10)
                next(api.grpc.LeaseStub(client.channel).LeaseKeepAlive(iter([api.rpc.LeaseKeepAliveRequest(ID=1)]), metadata=token, timeout=10))
            until(lambda: all(member.metric("go_goroutines") < count + 50 for member, count in zip(cluster.members, before)), 10)


def test_a_read_with_a_token_sends_no_transaction_to_etcd(api):
    """Even an empty one makes a full etcd 3.5 raise NOSPACE."""
    def handled(member, method):
        return member.metric(f'grpc_server_started_total{{grpc_method="{method}"')

    with Cluster(("etcd35",) * 2, flags=["--bcrypt-cost=4"]) as cluster:
        users.enable(cluster)
        with GRPCProxy(cluster.endpoints) as proxy, connected(api, proxy) as client:
            before = [handled(member, "Txn") for member in cluster.members]
            client.kv.Range(api.rpc.RangeRequest(key=b"app/k"), metadata=[("token", users.login(cluster.endpoints[0]))], timeout=10)
            time.sleep(1)
            assert [handled(member, "Txn") for member in cluster.members] == before
