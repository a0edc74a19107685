"""A command that writes many keys works under a quota that its result fits, or refuses before its first write."""

import subprocess

import pytest
from kit import APUSCTL, ETCDCTL, Cluster, until, users
from kit.client import Client

from .tenants import APP, apusctl


class Store:
    def __init__(self, api, cluster):
        self.api, self.cluster, self.client = api, cluster, Client(api, cluster.endpoints[0])

    def run(self, *words, **options):
        return apusctl(self.cluster, *words, **options)

    def fill(self, prefix, count, size=100):
        """Returns the revision afterwards."""
        puts = [self.api.rpc.RequestOp(request_put=self.api.rpc.PutRequest(key=f"{prefix}{n:03}".encode(), value=bytes(size))) for n in range(count)]
        for start in range(0, count, 100):
            response = self.client.kv.Txn(self.api.rpc.TxnRequest(success=puts[start:start + 100]), timeout=30)
        return str(response.header.revision)

    def sizes(self, prefix):
        request = self.api.rpc.RangeRequest(key=prefix.encode(), range_end=prefix.encode() + b"\xff")
        return {kv.key[len(prefix):]: len(kv.value) for kv in self.client.kv.Range(request, timeout=30).kvs}

    def mirror(self, program, source, destination):
        endpoint = self.cluster.endpoints[0]
        with subprocess.Popen([program, "--endpoints", endpoint, "make-mirror", "--prefix", source, "--dest-prefix", destination, endpoint]) as mirror:
            try:
                until(lambda: mirror.poll() is not None or self.sizes(source) == self.sizes(destination), 60, interval=0.3)
                assert mirror.poll() is None
            finally:
                mirror.kill()


@pytest.fixture(scope="module")
def store(api):
    with Cluster(("apus",)) as cluster:
        yield Store(api, cluster)


def test_undo_frees_before_it_adds(store):
    revision, past = store.fill("/undo/a", 200), store.sizes("/undo/")
    store.run("del", "--prefix", "/undo/")
    store.fill("/undo/b", 200)
    present, undo = store.sizes("/undo/"), ["undo", "--prefix=/undo/", "--to-revision", revision, "--yes"]
    store.run("quota", "set", "/undo/", "--keys=199")
    assert "the limit is 199 keys, and 200 are needed. Nothing was written" in store.run(*undo, fails=True)
    store.run("quota", "set", "/undo/", "--keys=200", "--bytes=20kB")
    assert "the limit is 20000 bytes" in store.run(*undo, fails=True)
    assert store.sizes("/undo/") == present
    store.run("quota", "set", "/undo/", "--bytes=24500", "--write-rate=750")
    store.run(*undo)
    assert store.sizes("/undo/") == past


def test_undo_lifts_a_quota_before_it_restores_the_keys(store):
    revision = store.fill("/lifted/", 5)
    store.run("del", "--prefix", "/lifted/")
    store.run("quota", "set", "/lifted/", "--keys=1")
    store.run("undo", "--prefix=", "--to-revision", revision, "--yes")
    assert len(store.sizes("/lifted/")) == 5


def test_undo_deletes_nothing_during_nospace_or_under_a_shared_quota(api):
    with Cluster(("apus",), flags=["--bcrypt-cost=4"]) as cluster:
        store = Store(api, cluster)
        undo = ["undo", "--prefix=app/", "--yes", "--to-revision", store.fill("app/old", 140)]
        store.run("del", "--prefix", "app/")
        store.fill("app/new", 130)
        store.client.maintenance.Alarm(api.rpc.AlarmRequest(action="ACTIVATE", memberID=1, alarm="NOSPACE"), timeout=20)
        assert "Nothing was written" in store.run(*undo, fails=True)
        assert len(store.sizes("app/")) == 130
        store.run("alarm", "disarm")
        store.run("quota", "set", "", "--keys=135")
        users.enable(cluster)
        assert "140 are needed. Nothing was written" in store.run(*APP, *undo, fails=True)


@pytest.mark.parametrize(("limit", "remaining"), [(200, "app/new"), (300, "app/new"), (450, "app/old")])
def test_undo_leaves_one_whole_state_if_unreadable_keys_fill_the_quota(api, limit, remaining):
    with Cluster(("apus",), flags=["--bcrypt-cost=4"]) as cluster:
        store = Store(api, cluster)
        revision = store.fill("app/old", 130)
        store.run("del", "--prefix", "app/")
        store.fill("app/new", 130)
        store.fill("other/", 320)
        store.run("quota", "set", "", f"--keys={limit}")
        users.enable(cluster)
        store.run(*APP, "undo", "--prefix=app/", "--yes", "--to-revision", revision, fails=remaining == "app/new")
        assert store.run(*APP, "get", "--prefix", "app/", "--keys-only").split() == [f"{remaining}{n:03}" for n in range(130)]


def test_undo_deletes_no_key_for_a_value_that_does_not_fit(api):
    with Cluster(("apus",), flags=["--bcrypt-cost=4"]) as cluster:
        store = Store(api, cluster)
        store.fill("app/a", 200, 10)
        undo = ["undo", "--prefix=app/", "--yes", "--to-revision", store.fill("app/z", 2, 200_000)]
        store.run("del", "--prefix", "app/")
        store.fill("app/new", 100)
        store.fill("other/", 9, 100_000)
        store.run("quota", "set", "", "--bytes=1MB")
        users.enable(cluster)
        assert "To write the rest" in store.run(*APP, *undo, fails=True)
        assert len(store.run(*APP, "get", "--prefix", "app/new", "--keys-only").split()) == 100


def test_undo_makes_room_only_under_the_quota_that_refuses(api):
    with Cluster(("apus",), flags=["--bcrypt-cost=4"]) as cluster:
        store = Store(api, cluster)
        store.fill("app/a/old", 1)
        undo = ["undo", "--prefix=app/", "--yes", "--to-revision", store.fill("app/z", 1, 200_000)]
        store.run("del", "--prefix", "app/")
        store.fill("app/a/new", 5)
        store.fill("app/b/", 100)
        store.fill("other/", 9, 100_000)
        store.run("quota", "set", "app/a/", "--keys=1")
        store.run("quota", "set", "", "--bytes=1MB")
        users.enable(cluster)
        assert "To write the rest" in store.run(*APP, *undo, fails=True)
        assert store.run(*APP, "get", "--prefix", "app/", "--keys-only").split() == ["app/a/old000", *(f"app/b/{n:03}" for n in range(100))]


def test_undo_has_deleted_nothing_when_it_fills_the_store(api):
    with Cluster(("apus",), flags=["--quota-backend-bytes=16MiB"]) as cluster:
        store = Store(api, cluster)
        revision = store.fill("app/old", 1000, 10_000)
        store.run("del", "--prefix", "app/")
        store.fill("app/new", 200)
        assert "database space exceeded" in store.run("undo", "--prefix=app/", "--yes", "--to-revision", revision, fails=True)
        assert len(store.sizes("app/new")) == 200


def test_undo_frees_more_than_one_transaction_holds_for_a_large_value(store):
    revision = store.fill("/large/old", 1, 100_000)
    store.run("del", "--prefix", "/large/")
    store.fill("/large/new", 800)
    store.run("quota", "set", "/large/", "--bytes=110kB")
    store.run("undo", "--prefix=/large/", "--yes", "--to-revision", revision)
    assert store.sizes("/large/") == {b"old000": 100_000}


def test_a_mirror_shrinks_before_it_adds(store):
    store.fill("/from/a", 40, 2000)
    store.fill("/from/b", 40, 10)
    store.fill("/to/b", 40, 2000)
    before = store.sizes("/to/")
    store.run("quota", "set", "/to/", "--bytes=70kB")
    assert "Nothing was written" in store.run("make-mirror", "--prefix=/from/", "--dest-prefix=/to/", store.cluster.endpoints[0], fails=True)
    assert store.sizes("/to/") == before
    store.run("quota", "set", "/to/", "--bytes=83kB", "--write-rate=2600")
    store.mirror(APUSCTL, "/from/", "/to/")


def test_the_mirror_of_etcdctl_waits_for_a_rate(store):
    store.fill("/source/", 34, 2000)
    store.run("quota", "set", "/copy/", "--write-rate=2100")
    store.mirror(ETCDCTL["3.5"], "/source/", "/copy/")


@pytest.mark.parametrize("check", ["perf", "datascale"])
def test_a_check_refuses_a_load_that_does_not_fit(store, check):
    store.run("quota", "set", "/check/", "--keys=100")
    assert "Nothing was written" in store.run("check", check, "--prefix=/check/", fails=True)
