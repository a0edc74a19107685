"""Usage reports and the quotas of prefixes."""

import base64
import concurrent.futures
import itertools
import json
import subprocess
import threading
import time

import grpc
import pytest
from kit import APUSCTL, APUSUTL, Cluster, open_channel, until, users
from kit.client import Client, expect_equal_hashes, get
from kit.diagnosis import doctor, findings
from kit.snapshots import restored

from .tenants import APP, apusctl, refusal, rows, set_quota


@pytest.fixture
def clients(api, apus):
    return [Client(api, endpoint) for endpoint in apus.endpoints]


def test_usage_counts_live_bytes_and_history(apus, clients):
    for number in range(10):
        clients[0].put(b"/space/many/%d" % number, bytes(5000))
        revision = clients[0].put(b"/space/rewritten/key", bytes(20_000)).header.revision
    found = rows(apus, "usage", "/space/")
    assert list(found) == [b"/space/rewritten/", b"/space/many/"]
    assert [[row["keys"], row["live_bytes"], row["history_bytes"]] for row in found.values()] == [
        pytest.approx([1, 20_000, 180_000], rel=0.01), pytest.approx([10, 50_000, 0], rel=0.01)]
    assert apusctl(apus, "usage", "/space/", "--limit=1").splitlines()[-1].split() == ["(all", "others)", "10", "50", "kB", "0", "B"]
    apusctl(apus, "compaction", str(revision))
    until(lambda: rows(apus, "usage")[b"/space/"]["history_bytes"] == 0)


def test_load_is_summed_over_the_members(api, apus, clients):
    create = api.rpc.WatchRequest(create_request=api.rpc.WatchCreateRequest(key=b"/load/a/key"))
    watch = api.grpc.WatchStub(clients[1].channel).Watch(iter([create]), timeout=60)
    assert next(watch).created
    for client in clients:
        client.put(b"/load/a/key", bytes(10_000))
        assert len(next(watch).events) == 1
        client.get(b"/load/a/key")
        client.get(b"/load/b/key")
    watch.cancel()
    found = rows(apus, "usage", "--load", "/load/", at=apus.members[0])
    assert [(name, row["reads"], row["writes"], row["watch_events"]) for name, row in found.items()] == [
        (b"/load/a/", 3, 3, 3), (b"/load/b/", 3, 0, 0)]
    assert [found[b"/load/a/"][name] for name in ("bytes_in", "bytes_out")] == pytest.approx([30_000, 60_000], rel=0.02)
    assert rows(apus, "usage", "--load", "--by=client", "/load/")[b"address:127.0.0.1"]["reads"] == 6
    assert 'client "address:127.0.0.1" (' in apusctl(apus, "top", "--interval=100ms")


def test_every_kind_of_write_is_refused_before_the_log(api, apus, clients):
    set_quota(apus, clients, "/full/", "--keys=1")
    set_quota(apus, clients, "/full/inner/", "--keys=100")
    clients[0].put(b"/full/one", b"")
    lease = api.grpc.LeaseStub(clients[0].channel).LeaseGrant(api.rpc.LeaseGrantRequest(TTL=600)).ID
    put = api.rpc.RequestOp(request_put=api.rpc.PutRequest(key=b"/full/inner/two"))
    nested = api.rpc.TxnRequest(success=[api.rpc.RequestOp(request_txn=api.rpc.TxnRequest(success=[put], failure=[put]))])
    index = apus.members[0].status()["raftIndex"]
    for client in clients:
        client.get(b"any")
        assert 'prefix "/full/": the limit is 1 keys, and 1 are in use' in refusal(client.put, b"/full/two", b"")
        assert refusal(client.kv.Txn, nested)
    body = json.dumps({"key": base64.b64encode(b"/full/two").decode()})
    assert get(apus.members[0].client_port, "/v3/kv/put", "POST", body=body)[0] == 429
    assert apus.members[0].status()["raftIndex"] == index
    with pytest.raises(grpc.RpcError, match="quota of prefix"):
        api.lock_grpc.LockStub(clients[0].channel).Lock(api.lock.LockRequest(name=b"/full/lock", lease=lease), timeout=20)
    assert apus.members[1].metric('apus_prefix_quota_refused_writes_total{prefix="/full/",resource="keys"}') == 2

    clients[1].put(b"/full/one", b"an update")
    clients[1].put(b"/fullness", b"")
    apusctl(apus, "del", "/full/one")
    assert not refusal(clients[2].kv.Txn, nested)
    apusctl(apus, "quota", "remove", "/full/")
    assert not refusal(clients[0].put, b"/full/two", b"")


def test_a_prefix_far_over_its_quota_can_be_cleaned_up(apus, clients):
    clients[0].put(b"/over/key", bytes(500_000))
    set_quota(apus, clients, "/over/", "--bytes=1KiB")
    assert "the limit is 1024 bytes, and 5000" in refusal(clients[0].put, b"/over/new", b"")
    assert refusal(clients[1].put, b"/over/key", bytes(502_000))
    assert not refusal(clients[1].put, b"/over/key", bytes(500_100))
    assert any(text.startswith('prefix "/over/" uses 500,1') for text in findings(doctor(apus)[1]))
    written = get(apus.members[0].client_port, "/v3/apus/usage", "POST", body='{"view": "writes"}')[1]
    assert [base64.b64encode(key).decode() in written for key in (b"/over/key", b"/over/new")] == [True, False]
    apusctl(apus, "del", "--prefix", "/over/")
    assert not refusal(clients[2].put, b"/over/new", b"")


def test_the_write_rate_counts_all_members_and_kept_values(api, apus, clients):
    clients[0].put(b"/rate/key", bytes(100_000))
    set_quota(apus, clients, "/rate/", "--write-rate=500")
    assert not refusal(clients[0].kv.Put, api.rpc.PutRequest(key=b"/rate/key", ignore_value=True))
    for client in clients:
        client.get(b"any")
        with pytest.raises(grpc.RpcError) as late:
            client.put(b"/rate/key", bytes(100_000), timeout=0.5)
        assert late.value.code() == grpc.StatusCode.DEADLINE_EXCEEDED
    assert clients[0].get(b"/rate/key").kvs[0].version == 2
    assert apusctl(apus, "del", "/rate/key") == "1\n"
    apusctl(apus, "quota", "set", "/rate/", "--write-rate=600")
    assert not refusal(clients[1].put, b"/rate/key", bytes(100_000))


def test_concurrent_writers_overshoot_little(api, apus, clients):
    set_quota(apus, clients, "/race/", "--keys=100")
    calls = [clients[number % 3].kv.Put.future(api.rpc.PutRequest(key=b"/race/%d" % number), timeout=30) for number in range(600)]
    accepted = sum(not refusal(call.result) for call in calls)
    assert 100 <= accepted <= 106
    assert rows(apus, "quota", "list")[b"/race/"]["keys"] == accepted


def test_clients_that_race_for_the_last_key_all_succeed(api, apus, clients):
    set_quota(apus, clients, "/last/", "--keys=1")
    channels = [open_channel(apus.endpoints[0]) for _ in range(8)]
    for _ in range(10):
        calls = [api.grpc.KVStub(channel).Put.future(api.rpc.PutRequest(key=b"/last/key"), timeout=30) for channel in channels]
        assert not any(refusal(call.result) for call in calls)
        clients[0].kv.DeleteRange(api.rpc.DeleteRangeRequest(key=b"/last/key"), timeout=30)


def test_odd_bytes_stay_text(apus, clients):
    prefix = b'/odd/\xff\x1b[2J\n"/'
    set_quota(apus, clients, prefix, "--keys=7")
    clients[0].put(prefix + b"key", b"")
    for words in (["usage", "/odd/"], ["usage", "/odd/", "-w", "table"], ["quota", "list"]):
        assert r'"/odd/\xff\x1b[2J\n\"/"' in apusctl(apus, *words)
    labels = r'{prefix="/odd/\\xff\\x1b[2J\\n\\\"/",resource="keys"}'
    assert {f"apus_prefix_quota_used{labels} 1", f"apus_prefix_quota_limit{labels} 7"} <= set(apus.members[0].metrics().splitlines())


def test_limits_are_parsed_and_checked(apus):
    apusctl(apus, "quota", "set", "/parsed/", "--bytes=400 MB", "--keys=3,000", "--write-rate=1.0 MB/s")
    apusctl(apus, "quota", "set", "/parsed/", "--write-rate=1.5 gib", "--keys=none")
    assert rows(apus, "quota", "list")[b"/parsed/"]["limits"] == {"bytes": 400_000_000, "write_rate": 3 << 29}
    for flag in ("--bytes=-1", "--bytes=1.5", "--bytes=4XB", "--bytes=" + "9" * 400, "--keys=1k", "--keys=1,5", "--bytes=1,500MB", "--write-rate="):
        assert "expected a" in apusctl(apus, "quota", "set", "/parsed/", flag, fails=True)
    assert "shorten the prefix" in apusctl(apus, "usage", "--load", "k" * 97, fails=True)
    assert "has no quota" in apusctl(apus, "quota", "remove", "/unknown/", fails=True)
    assert "is not a quota" in apusctl(apus, "put", "__apus/quota/x", '{"byte": 1}', fails=True)
    for body in ('{"limit": 0}', '{"view": "other"}', '{"prefix": "!"}', "[]"):
        assert get(apus.members[0].client_port, "/v3/apus/usage", "POST", body=body)[0] == 400


def test_quota_set_says_what_it_understood(apus):
    def run(*words):
        return subprocess.run([APUSCTL, "--endpoints", apus.endpoints[0], "quota", "set", *words], capture_output=True, text=True, timeout=60, check=True)

    done = run("/said/", "--bytes=400MB", "--write-rate=200kB")
    assert done.stderr == ""
    assert done.stdout.splitlines() == ['Quota of prefix "/said/" set', "  bytes: 400 MB, with 0 B in use", "  keys: no limit",
                                        "  write-rate: 200 kB/s, after a burst of 6.0 MB", "  leases: no limit"]
    assert "--write-rate 0 refuses every put" in run("/said/", "--write-rate=0").stderr
    assert "the limit is 0 bytes written per second" in apusctl(apus, "put", "/said/key", "", at=apus.members[0], fails=True)
    assert 'If you meant "/said/"' in run("/said/*", "--keys=1").stderr
    assert "until authentication is enabled" in run("/said/", "--leases=1").stderr


def test_concurrent_changes_of_a_quota_are_all_kept(apus):
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        for prefix in ("/both/1", "/both/2", "/both/3"):
            for call in [pool.submit(apusctl, apus, "quota", "set", prefix, f"--{flag}=7") for flag in ("bytes", "keys", "write-rate", "leases")]:
                call.result()
            assert rows(apus, "quota", "list")[prefix.encode()]["limits"] == {"bytes": 7, "keys": 7, "write_rate": 7, "leases": 7}


def test_a_transaction_may_use_what_it_frees(api, apus, clients):
    def rename(old, *new):
        deletion = api.rpc.RequestOp(request_delete_range=api.rpc.DeleteRangeRequest(key=old))
        return api.rpc.TxnRequest(success=[deletion, deletion] + [api.rpc.RequestOp(request_put=api.rpc.PutRequest(key=key)) for key in new])

    clients[0].put(b"/move/a", b"")
    set_quota(apus, clients, "/move/", "--keys=1")
    assert refusal(clients[0].kv.Txn, rename(b"/move/absent", b"/move/b"))
    assert refusal(clients[0].kv.Txn, rename(b"/move/a", b"/move/b", b"/move/c"))
    assert not refusal(clients[0].kv.Txn, rename(b"/move/a", b"/move/b"))
    calls = [clients[0].kv.Txn.future(rename(b"/move/b", b"/move/%d" % number), timeout=30) for number in range(20)]
    # A limit can be exceeded by one write.
    assert sum(not refusal(call.result) for call in calls) in (1, 2)


def test_leases_are_reported_and_limited_and_prefixes_can_be_hidden(api):
    with Cluster(("apus",), flags=["--bcrypt-cost=4", "--metrics-hide-prefixes"]) as cluster:
        member = cluster.members[0]
        users.enable(cluster)
        apusctl(cluster, *users.ROOT, "quota", "set", "app/", "--leases=20")
        apusctl(cluster, *users.ROOT, "quota", "set", "other/", "--leases=30")
        apusctl(cluster, *users.ROOT, "lease", "grant", "600")
        channel, token = Client(api, member.endpoint).channel, [("token", users.login(member.endpoint))]
        calls = [api.grpc.LeaseStub(channel).LeaseGrant.future(api.rpc.LeaseGrantRequest(TTL=600), metadata=token, timeout=30) for _ in range(50)]
        granted = [call.result().ID for call in calls if not refusal(call.result)]
        assert len(granted) == 20
        with pytest.raises(grpc.RpcError, match="the limit is 20 leases"):
            api.lock_grpc.LockStub(channel).Lock(api.lock.LockRequest(name=b"app/lock"), metadata=token, timeout=20)
        assert "app/" not in member.metrics()
        assert all(f'apus_prefix_quota_{name}{{prefix="(hidden)",resource="leases"}} 20' in member.metrics() for name in ("used", "limit"))

        member.stop()
        member.start().wait_ready()
        assert "the limit is 20 leases, and 20 are in use" in apusctl(cluster, *APP, "lease", "grant", "600", fails=True)
        whole, own = (apusctl(cluster, *user, "usage") for user in (users.ROOT, APP))
        parts = ('(20 leases of user "app")', '(1 lease of user "root")', "(database overhead)", "(free space)")
        assert [(part in whole, part in own) for part in parts] == [(True, True)] + [(True, False)] * 3
        apusctl(cluster, *APP, "lease", "revoke", f"{granted[0]:x}")
        apusctl(cluster, *APP, "lease", "grant", "600")


def test_a_quota_is_set_during_nospace_and_etcd_agrees(api):
    with Cluster(("apus", "etcd35"), flags=[f"--quota-backend-bytes={2 << 20}"]) as cluster:
        apus, etcd = (Client(api, endpoint) for endpoint in cluster.endpoints)
        with pytest.raises(grpc.RpcError, match="database space exceeded"):
            for _ in range(200):
                apus.put(b"/t/key", bytes(200_000), timeout=20)
        apusctl(cluster, "quota", "set", "/t/", "--keys=1", at=cluster.members[0])
        assert "and to run Apus" in apusctl(cluster, "quota", "set", "/t/", "--leases=1", at=cluster.members[0], fails=True)
        assert etcd.get(b"__apus/quota//t/", timeout=20).count == 1
        assert "NOSPACE" in apusctl(cluster, "alarm", "list")
        assert "database space exceeded" in apusctl(cluster, "put", "other", "", fails=True)
        expect_equal_hashes(api, cluster)


def test_users_see_their_own_usage_and_change_no_quota():
    with Cluster(("apus",), flags=["--bcrypt-cost=4"]) as cluster:
        for prefix in ("app/", "other/", ""):
            apusctl(cluster, "put", prefix + "key", "value")
            apusctl(cluster, "quota", "set", prefix, "--keys=3")
        users.enable(cluster)
        for words in (["usage"], ["usage", "--load"], ["quota", "list"]):
            assert list(rows(cluster, *APP, *words)) == [b"app/"]
            assert "user name is empty" in apusctl(cluster, *words, fails=True)
        assert "permission denied" in apusctl(cluster, *APP, "usage", "other/", fails=True)
        assert "permission denied" in apusctl(cluster, *APP, "put", "other/new", "value", fails=True)
        assert 'prefix "": the limit is 3 keys; ' in apusctl(cluster, *APP, "put", "app/new", "value", fails=True)
        assert rows(cluster, *users.ROOT, "usage", "--load", "--by=client")[b"user:app"]["writes"] == 2
        assert rows(cluster, *users.ROOT, "usage", "--load")[b"other/"]["writes"] == 1
        assert set(rows(cluster, *APP, "usage", "--load", "--by=client")) == {b"user:app", b"others"}

        apusctl(cluster, *users.ROOT, "role", "grant-permission", "app", "readwrite", "--prefix", "")
        for words in (["quota", "set", "app/", "--keys=9"], ["quota", "remove", "app/"], ["del", "--from-key", "A"]):
            assert "permission denied" in apusctl(cluster, *APP, *words, fails=True)
        assert "permission denied" in cluster.ctl(*APP, "txn", stdin="\ndel __apus/quota/app/\n\n\n").stderr
        apusctl(cluster, *users.ROOT, "del", "--prefix", "__apus/")
        assert apusctl(cluster, *APP, "del", "--prefix", "") == "3\n"


def test_quotas_survive_snapshots_restarts_and_restores(api, tmp_path):
    def expect_full(member):
        assert "30 are in use" in refusal(Client(api, member.endpoint).put, b"/kept/new", b"")

    with Cluster(flags=["--snapshot-count=5", "--snapshot-catchup-entries=2"]) as cluster:
        leader, late = cluster.leader(), cluster.followers()[0]
        late.kill()
        apusctl(cluster, "quota", "set", "/kept/", "--keys=30", at=leader)
        client = Client(api, leader.endpoint)
        for number in range(30):
            client.put(b"/kept/%d" % number, b"")
        until(lambda: client.put(b"other", b"") and leader.log_text().count("saved snapshot") >= 3)
        late.start().wait_ready()
        assert late.metric("etcd_network_snapshot_receive_success") >= 1
        expect_full(late)
        late.stop()
        late.start().wait_ready()
        expect_full(late)
        apusctl(cluster, "snapshot", "save", tmp_path / "saved.db", at=late)
    with restored(APUSUTL, tmp_path / "saved.db", "apus") as cluster:
        expect_full(cluster.members[0])


def test_the_log_and_doctor_name_what_has_filled_the_store(api):
    with Cluster(("apus",), flags=[f"--quota-backend-bytes={8 << 20}"]) as cluster:
        client = Client(api, cluster.endpoints[0])
        client.put(b"/registry/pods/one", b"small")
        with pytest.raises(grpc.RpcError, match="database space exceeded"):
            for number in range(200):
                client.put(b"/registry/events/%d" % (number % 20), bytes(200_000), timeout=20)
        cluster.members[0].wait_log(r'\"/registry/events/\" (4.0 MB live, ')
        assert any(text.startswith('most space is taken by "/registry/events/" (4.0 MB live, ') for text in findings(doctor(cluster)[1]))


@pytest.mark.extended
def test_an_etcd_member_enforces_nothing_but_its_writes_count(api):
    with Cluster(("etcd35", "apus", "apus")) as cluster:
        etcd, apus, _ = clients = [Client(api, endpoint) for endpoint in cluster.endpoints]
        assert "name an Apus member" in apusctl(cluster, "quota", "set", "/t/", "--keys=1", at=cluster.members[0], fails=True)
        set_quota(cluster, clients, "/t/", "--keys=1")
        for key in (b"/t/1", b"/t/2", b"__apus/quota/no-limits"):
            etcd.put(key, b"")
        assert list(rows(cluster, "quota", "list", at=cluster.members[1])) == [b"/t/"]
        assert "2 are in use" in refusal(apus.put, b"/t/3", b"")
        assert rows(cluster, "usage", "--load")[b"/t/"]["writes"] == 1
        expect_equal_hashes(api, cluster)


@pytest.mark.extended
def test_two_runaway_tenants_among_a_hundred_harm_no_other(api):
    with Cluster(flags=[f"--quota-backend-bytes={256 << 20}", "--space-policy=auto"]) as cluster:
        clients = [Client(api, endpoint) for endpoint in cluster.endpoints]
        for tenant in range(100):
            set_quota(cluster, clients, f"/t{tenant}/", "--bytes=2MB", "--write-rate=4MB")
        stop = threading.Event()
        create = api.rpc.WatchRequest(create_request=api.rpc.WatchCreateRequest(key=b"/t99/key"))
        watch = api.grpc.WatchStub(clients[1].channel).Watch(iter([create]), timeout=400)
        assert next(watch).created

        def run_away(endpoint, keys, size):
            client = Client(api, endpoint)
            return sum(bool(refusal(client.put, key, bytes(size))) for key in itertools.takewhile(lambda _: not stop.is_set(), keys))

        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            numbers = itertools.count()
            fillers = [pool.submit(run_away, each, (b"/t0/%d" % n for n in numbers), 20_000) for each in cluster.endpoints]
            rewriters = [pool.submit(run_away, each, itertools.repeat(b"/t1/key"), 1_000_000) for each in cluster.endpoints]
            try:
                deadline = time.monotonic() + 300
                # By then, the store would have been full without a compaction.
                while sum(kv.version for kv in clients[0].get(b"/t1/key", timeout=20).kvs) < 300:
                    assert time.monotonic() < deadline
                    for tenant in range(2, 100):
                        clients[tenant % 3].put(b"/t%d/key" % tenant, bytes(1000), timeout=20)
                        assert clients[0].get(b"/t%d/key" % tenant, timeout=20).count == 1
                    assert len(next(watch).events) == 1
            finally:
                stop.set()
            assert sum(each.result() for each in fillers) > 0 and sum(each.result() for each in rewriters) == 0
        assert not any("raising alarm" in member.log_text() for member in cluster.members)
        assert rows(cluster, "usage")[b"/t0/"]["live_bytes"] == pytest.approx(2e6, rel=0.06)
