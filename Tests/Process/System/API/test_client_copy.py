"""EtcdClient's live copy and its watch of whole revisions, while members fail, lag and compact."""

import contextlib
import shutil
import signal
import subprocess

import grpc
import pytest
from kit import BUILD, Cluster, until
from kit.client import Client
from kit.relay import relayed

WATCHERS = "etcd_debugging_mvcc_watcher_total"


def state(number):
    return f"copy/count={number} copy/item{number}=x"


class Store:
    """Each change is a transaction that leads from one `state` to the next. A part of it leaves no such state."""

    def __init__(self, api):
        self.api, self.count, self.revision, self.states = api, 0, 0, {}

    def change(self, member):
        self.count += 1
        request = self.api.rpc.TxnRequest(success=[
            {"request_put": {"key": b"copy/count", "value": b"%d" % self.count}},
            {"request_delete_range": {"key": b"copy/item%d" % (self.count - 1)}},
            {"request_put": {"key": b"copy/item%d" % self.count, "value": b"x"}}])
        client = Client(self.api, member.endpoint)
        # Only a read may be repeated, so a read waits for the election.
        until(lambda: client.get(b"any", timeout=1), 60, "leader", despite=grpc.RpcError)
        self.note(client.kv.Txn(request, timeout=30), state(self.count))

    def note(self, response, text):
        self.revision = response.header.revision
        self.states[self.revision] = text


class Follower:
    """A command of Tests/Programs/client-examples/Following.swift."""

    def __init__(self, command, members, folder):
        self.output = folder / command
        with self.output.open("w") as file:
            self.process = subprocess.Popen([BUILD / "client-examples", command, ",".join(m.client_url for m in members)], stdout=file)

    def close(self):
        self.process.kill()
        self.process.wait()

    def seen(self):
        lines = self.output.read_text().split("\n")[:-1]
        return [(int(revision), text) for revision, _, text in (line.partition(" ") for line in lines)]

    def reach(self, store):
        """Waits for the newest state. All states must be the store's, in its order."""
        until(lambda: any(revision == store.revision for revision, _ in self.seen()), 30, "newest state", details=self.seen)
        seen = self.seen()
        assert seen == sorted(set(seen)) and set(seen) <= set(store.states.items())


def follow(command, members, folder):
    return contextlib.closing(Follower(command, members, folder))


def watched(members):
    """The member that has the watch."""
    return until(lambda: next((member for member in members if member.metric(WATCHERS)), None), 30, "watch")


def isolate(cluster, lonely):
    cluster.proxy.command(names={member.status()["header"]["member_id"]: member.name for member in cluster.members})
    pairs = [(lonely.name, member.name) for member in cluster.members if member is not lonely]
    cluster.proxy.command(rules=[[*link, {"hold": True}] for pair in pairs for link in (pair, pair[::-1])])


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_a_restart_and_a_compaction(kind, api, tmp_path):
    """The compaction is at the only revision that the followers have missed, and of which etcd 3.5.1 forgets the deletion."""
    with Cluster((kind,)) as cluster:
        member, store = cluster.members[0], Store(api)
        store.change(member)
        with follow("copy", [member], tmp_path) as copy, follow("revisions", [member], tmp_path) as revisions:
            for compacts in (False, True):
                for follower in (copy, revisions):
                    follower.reach(store)
                    follower.process.send_signal(signal.SIGSTOP)
                member.stop(60)
                member.start().wait_ready()
                for _ in range(1 if compacts else 3):
                    store.change(member)
                if compacts:
                    cluster.ctl("compact", "--physical", str(store.revision), check=True)
                for follower in (copy, revisions):
                    follower.process.send_signal(signal.SIGCONT)
            copy.reach(store)
            assert revisions.process.wait(30) == 0
            assert revisions.seen() == [*list(store.states.items())[:-1], (store.revision + 1, "is the oldest")]
            store.change(member)
            copy.reach(store)


def test_the_copy_follows_a_store_that_has_gone_back(api, tmp_path):
    with Cluster(("apus",)) as cluster:
        member, store = cluster.members[0], Store(api)
        for _ in range(5):
            store.change(member)
        with follow("copy", [member], tmp_path) as copy:
            copy.reach(store)
            member.kill()
            shutil.rmtree(member.data)
            member.start().wait_ready()
            store = Store(api)
            store.change(member)
            until(lambda: copy.seen()[-1] == (store.revision, state(1)), 30, "state of the new store", details=copy.seen)


def test_a_revision_that_is_larger_than_any_request(api, tmp_path):
    """At this size, a member sends fragments to a client that accepts them."""
    with Cluster(("apus",), ["--max-txn-ops=1000", "--max-request-bytes=700000"]) as cluster:
        kv, store = Client(api, cluster.endpoints[0]).kv, Store(api)
        keys = [f"copy/{number:0600}" for number in range(3000)]
        for end in range(1000, 3001, 1000):
            puts = [{"request_put": {"key": key.encode()}} for key in keys[end - 1000:end]]
            store.note(kv.Txn(api.rpc.TxnRequest(success=puts), timeout=30), "= ".join(keys[:end]) + "=")
        with follow("copy", cluster.members, tmp_path) as copy:
            copy.reach(store)
            store.note(kv.DeleteRange(api.rpc.DeleteRangeRequest(key=b"copy/", range_end=b"copy0"), timeout=30), "")
            copy.reach(store)


@pytest.mark.parametrize("command", ["copy", "unchecked-copy"])
def test_the_copy_leaves_a_member_that_is_cut_off(command, api, tmp_path):
    with relayed(["apus"] * 3) as cluster:
        store, followers = Store(api), cluster.followers()
        store.change(cluster.leader())
        with follow(command, followers, tmp_path) as copy:
            lonely = watched(followers)
            isolate(cluster, lonely)
            store.change(next(member for member in followers if member is not lonely))
            copy.reach(store)


def test_the_copy_does_not_go_back_at_a_lagging_member(api, tmp_path):
    # With this timeout, the lagging member still believes in its leader when the watch arrives.
    with relayed(["apus"] * 3, ["--election-timeout=8000"]) as cluster:
        store, leader, followers = Store(api), cluster.leader(), cluster.followers()
        store.change(leader)
        with follow("copy", followers, tmp_path) as copy:
            current = watched(followers)
            lagging = next(member for member in followers if member is not current)
            isolate(cluster, lagging)
            for _ in range(3):
                store.change(leader)
                copy.reach(store)
            current.kill()
            watched([lagging])
            assert lagging.status()["header"]["revision"] < store.revision
            cluster.proxy.command(rules=[])
            store.change(lagging)
            copy.reach(store)
