"""apusctl undo, on Apus and on etcd."""

import base64
import contextlib
import datetime
import json
import os
import pty
import shutil
import signal
import subprocess
import time

import grpc
import pytest
from kit import APUSCTL, Cluster, open_channel, until
from kit.backups import Mount, backup_json, wait_archived


class Store:
    """The keys of a cluster of one member."""

    def __init__(self, cluster, api, channel):
        self.cluster, self.api = cluster, api
        self.kv, self.leases = api.grpc.KVStub(channel), api.grpc.LeaseStub(channel)

    def put(self, key, value="v", lease=0):
        request = self.api.rpc.PutRequest(key=os.fsencode(key), value=os.fsencode(value), lease=lease)
        return self.kv.Put(request, timeout=30).header.revision

    def delete(self, prefix):
        request = self.api.rpc.DeleteRangeRequest(key=os.fsencode(prefix), range_end=os.fsencode(prefix) + b"\xff\xff")
        return self.kv.DeleteRange(request, timeout=30).header.revision

    def range(self, prefix):
        return self.kv.Range(self.api.rpc.RangeRequest(key=prefix.encode(), range_end=prefix.encode() + b"\xff\xff"), timeout=30)

    def contents(self, prefix):
        return {os.fsdecode(kv.key): (os.fsdecode(kv.value), kv.lease) for kv in self.range(prefix).kvs}

    def revision(self):
        return self.range("none").header.revision

    def grant(self):
        return self.leases.LeaseGrant(self.api.rpc.LeaseGrantRequest(TTL=3600), timeout=30).ID

    def revoke(self, lease):
        self.leases.LeaseRevoke(self.api.rpc.LeaseRevokeRequest(ID=lease), timeout=30)

    def wait_until_archived(self, revision):
        member = self.cluster.members[0]
        until(lambda: member.metric("apus_backup_last_revision") >= revision and member.metric("apus_backup_restorable"),
              60, "archived revision")

    def command(self, *arguments):
        return [APUSCTL, "--endpoints", self.cluster.endpoints[0], "--command-timeout=60s", "undo", *map(str, arguments)]

    def undo(self, *arguments, code=0):
        # An answer that does not come from a terminal confirms nothing.
        done = subprocess.run(self.command(*arguments), input="y\n", capture_output=True, text=True, timeout=120, env={}, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def undo_on_terminal(self, *arguments, answer, meanwhile=lambda: None):
        """Calls `meanwhile` after the plan is made and before it is confirmed."""
        keyboard, terminal = pty.openpty()
        with subprocess.Popen(self.command(*arguments), stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env={}) as process:
            try:
                assert process.stderr.read(len("Write these changes?")) == b"Write these changes?"
                meanwhile()
                os.write(keyboard, answer.encode() + b"\n")
                return process.communicate(timeout=120)[0].decode(), process.returncode
            finally:
                process.kill()
                os.close(keyboard)
                os.close(terminal)


@contextlib.contextmanager
def running(api, kind="apus", flags=()):
    with Cluster((kind,), flags=flags) as cluster, open_channel(cluster.endpoints[0]) as channel:
        yield Store(cluster, api, channel)


def enable_authentication(cluster, prefix):
    """The user `app` may read and write only the prefix."""
    for command in ("user add root:secret", "user grant-role root root", "user add app:secret", "role add app",
                    f"role grant-permission app --prefix readwrite {prefix}", "user grant-role app app", "auth enable"):
        cluster.ctl(*command.split(), check=True)


@pytest.fixture(scope="module", params=["apus", "etcd35"])
def store(request, api):
    """Its limits are below those that undo begins with."""
    with running(api, request.param, ["--max-txn-ops=50", "--max-request-bytes=100000"]) as store:
        yield store


def test_a_prefix_returns_to_a_revision(store):
    for key in ("a/same", "a/changed", "a/gone\n\udcff", "a,b/gone", "a0", *(f"a/many/{n}" for n in range(140))):
        store.put(key, key)
    for number in range(3):
        revision = store.put(f"a/many/large{number}", "x" * 60_000)
    before = store.contents("a")
    untouched = store.range("a/same").kvs[0]
    for key in ("a/changed", "a/new", "a0"):
        store.put(key, "later")
    for prefix in ("a/gone", "a,b/", "a/many/"):
        start = store.delete(prefix)
    arguments = ["--prefix", "a/many/", "--prefix", "a/", "--prefix", "a,b/", "--to-revision", revision]

    preview = store.undo(*arguments)
    for text in ('revert   "a/changed"', r'recreate "a/gone\n\xff"', 'delete   "a/new"', "145 to recreate, 1 to revert, 1 to delete",
                 "create_revision", "Add --yes"):
        assert text in preview
    assert store.revision() == start

    assert "Wrote 147 of 147" in store.undo(*arguments, "--yes")
    assert store.contents("a") == before | {"a0": ("later", 0)}
    assert store.range("a/same").kvs[0] == untouched and store.range("a/changed").kvs[0].mod_revision > start
    end = store.revision()
    assert "nothing to write" in store.undo(*arguments, "--yes") and store.revision() == end


def test_keys_that_change_meanwhile_are_kept(store):
    for key in ("b/deleted", "b/changed", "b/deleted meanwhile", "b/quiet", "b/repaired"):
        revision = store.put(key, "old")
    store.delete("b/")
    for key in ("b/changed", "b/deleted meanwhile", "b/new"):
        start = store.put(key, "mistake")
    arguments = ["--prefix", "b/", "--to-revision", revision]
    store.undo_on_terminal(*arguments, answer="")
    assert store.revision() == start

    def meanwhile():
        store.delete("b/deleted meanwhile")
        store.put("b/repaired", "old")
        for key in ("b/deleted", "b/changed", "b/new"):
            store.put(key, "theirs")

    output, code = store.undo_on_terminal(*arguments, answer="y", meanwhile=meanwhile)
    assert code == 1 and output.count("has changed since") == 4 and "Wrote 2 of 6" in output
    assert store.contents("b/") == {"b/quiet": ("old", 0), "b/repaired": ("old", 0)} | dict.fromkeys(
        ("b/deleted", "b/changed", "b/new"), ("theirs", 0))


def test_leases(store):
    alive, expired, expiring = store.grant(), store.grant(), store.grant()
    for key, lease in {"c/alive": alive, "c/expired": expired, "c/expiring": expiring}.items():
        revision = store.put(key, lease=lease)
    store.delete("c/")
    store.revoke(expired)
    arguments = ["--prefix", "c/", "--to-revision", revision]

    output, code = store.undo_on_terminal(*arguments, answer="yes", meanwhile=lambda: store.revoke(expiring))
    assert code == 0 and all(f"its lease {lease:016x} has expired" in output for lease in (expired, expiring))
    assert store.contents("c/") == {"c/alive": ("v", alive)}

    arguments += ["--drop-expired-leases", "--yes", "-w", "json"]
    assert json.loads(store.undo(*arguments))["changes"] == [
        {"key": base64.b64encode(key).decode(), "action": "recreate", "state": "written"} for key in (b"c/expired", b"c/expiring")]
    assert store.contents("c/") == {"c/alive": ("v", alive), "c/expired": ("v", 0), "c/expiring": ("v", 0)}
    assert json.loads(store.undo(*arguments))["changes"] == []


def test_a_key_that_no_transaction_can_hold_is_named(store):
    """A transaction holds the key twice."""
    store.put("d/" + "k" * 60_000)
    revision = store.put("d/small")
    store.delete("d/")
    assert "exceeds the size limit" in store.undo("--prefix", "d/", "--to-revision", revision, "--yes", code=1)
    assert list(store.contents("d/")) == ["d/small"]


def test_bad_arguments_write_nothing(store):
    start = store.put("e/key")
    for arguments, code, reason in [
        (["--to-revision", 1], 1, "prefix"),
        (["--prefix", "e/"], 128, "--to-revision or --to-time"),
        (["--prefix", "e/", "--to-revision", 0], 128, "at least 1"),
        (["--prefix", "e/", "--to-revision", start + 1], 1, "in the future"),
        (["--prefix", "e/", "--to-time", "10m"], 128, "Add --from"),
        (["--prefix", "e/", "--to-revision", 1, "--key-file", "key"], 128, "needs --from"),
        (["--prefix", "e/", "--to-revision", 1, "--from", ""], 1, "file:///DIR"),
        (["--prefix", "e", "/", "--to-revision", 1], 128, "no arguments"),
    ]:
        assert reason in store.undo(*arguments, "--yes", code=code)
    assert store.revision() == start


def test_compacted_keys_come_from_the_backup(api, tmp_path):
    url = f"file://{tmp_path}/backup"
    with running(api, flags=["--backup-to", url]) as store:
        store.wait_until_archived(store.put("f/first"))
        revision = store.put("f/second")
        store.wait_until_archived(revision)
        before, moment = store.contents("f/"), datetime.datetime.now(datetime.UTC).isoformat()
        time.sleep(0.002)  # The backup records whole milliseconds.
        for point in (["--to-revision", revision], ["--to-time", moment]):
            store.delete("f/")
            latest = store.put("f/new")
            store.kv.Compact(api.rpc.CompactionRequest(revision=latest), timeout=30)
            assert "with --from" in store.undo("--prefix", "f/", "--to-revision", revision, "--yes", code=1)
            store.wait_until_archived(latest)
            store.undo("--prefix", "f/", *point, "--from", url, "--work-dir", tmp_path, "--yes")
            assert store.contents("f/") == before
    assert os.listdir(tmp_path) == ["backup"]


def test_changes_during_the_replay_are_kept_despite_a_compaction(api, tmp_path):
    url, key = f"file://{tmp_path}/backup", os.urandom(32).hex()
    (tmp_path / "key").write_text(key)
    # The command waits for its key in this pipe, after it has noted the cluster's revision.
    os.mkfifo(tmp_path / "pipe")
    with running(api, flags=["--backup-to", url, "--backup-key-file", tmp_path / "key"]) as store:
        store.wait_until_archived(store.put("g/quiet", "old"))
        revision = store.put("g/busy", "old")
        store.wait_until_archived(store.delete("g/"))
        command = store.command("--prefix", "g/", "--to-revision", revision, "--from", url, "--key-file", tmp_path / "pipe", "--yes")
        with subprocess.Popen(command, env={"TMPDIR": tmp_path}) as process:
            pipe = until(lambda: os.open(tmp_path / "pipe", os.O_WRONLY | os.O_NONBLOCK), 60, "reader", OSError)
            with open(pipe, "w") as file:
                store.kv.Compact(api.rpc.CompactionRequest(revision=store.put("g/busy", "theirs")), timeout=30)
                file.write(key)
            assert process.wait(120) == 1
        assert store.contents("g/") == {"g/quiet": ("old", 0), "g/busy": ("theirs", 0)}


def test_a_backup_that_lags_is_not_taken_for_a_later_time(api, tmp_path):
    mount = Mount(tmp_path)
    with running(api, flags=["--backup-to", mount.url]) as store:
        store.wait_until_archived(store.put("i/old"))
        arguments = ["--prefix", "i/", "--to-time=now", "--from", mount.direct, "--work-dir", tmp_path, "--yes"]
        assert "nothing to write" in store.undo(*arguments)
        mount.set_away(True)
        revision = store.put("i/good")
        assert "the cluster is at revision 3" in store.undo(*arguments, code=1) and store.revision() == revision


def test_the_history_of_a_rehearsal_is_used_only_by_name(api, tmp_path):
    url = f"file://{tmp_path}/backup"
    with running(api, flags=["--backup-to", url]) as store:
        member = store.cluster.members[0]

        def swap_data(away, back):
            member.stop()
            shutil.move(member.data, tmp_path / away)
            if back:
                shutil.move(tmp_path / back, member.data)
            else:
                # A member that has a backup does not found its cluster again.
                store.cluster.flags, flags = [], store.cluster.flags
                member.start().wait_ready()
                member.stop()
                store.cluster.flags = flags
            member.start().wait_ready()
            store.wait_until_archived(until(store.revision, 60, "connection", grpc.RpcError))

        store.wait_until_archived(store.put("j/key", "real"))
        swap_data("real", None)
        store.wait_until_archived(store.put("j/key", "rehearsed"))
        swap_data("rehearsal", "real")
        store.wait_until_archived(store.delete("j/"))
        real, rehearsal = (each["history"] for each in backup_json("list", url)[0]["histories"])
        arguments = ["--prefix", "j/", "--to-revision=2", "--from", url, "--work-dir", tmp_path, "--yes"]
        shutil.copytree(tmp_path / "backup" / rehearsal, tmp_path / "other" / rehearsal)
        assert "must be named in full" in store.undo(*arguments, "--from", f"file://{tmp_path}/other", "--history=newest", code=1)
        assert real in store.undo(*arguments) and store.contents("j/") == {"j/key": ("real", 0)}
        assert "Warning" in store.undo(*arguments, "--history", rehearsal) and store.contents("j/") == {"j/key": ("rehearsed", 0)}


def test_revisions_that_a_copy_of_the_data_directory_archived_are_refused(api, tmp_path):
    flags = ["--backup-to", f"file://{tmp_path}/backup"]
    with running(api, flags=flags) as store:
        member, copy = store.cluster.members[0], Cluster(("apus",), flags=flags)
        store.wait_until_archived(store.put("l/shared"))
        member.signal(signal.SIGSTOP)
        shutil.copytree(member.data, copy.members[0].data)
        member.signal(signal.SIGCONT)
        with copy:
            copy.ctl("put", "l/rehearsed", "v", check=True)
            wait_archived(copy.members[0], flags[1])
        revision = store.put("l/real")
        store.wait_until_archived(store.put("l/real", "mistake"))
        store.undo("--prefix", "l/", "--to-revision", revision, "--from", flags[1], "--work-dir", tmp_path, "--yes", code=1)
        assert list(store.contents("l/")) == ["l/real", "l/shared"]


def test_a_key_whose_lease_is_shared_with_a_forbidden_key_is_named(api):
    with running(api) as store:
        lease = store.grant()
        for key, attached in {"k/a": 0, "k/shared": lease, "k/z": 0, "elsewhere": lease}.items():
            revision = store.put(key, lease=attached)
        store.delete("k/")
        enable_authentication(store.cluster, "k/")
        output = store.undo("--user=app:secret", "--prefix", "k/", "--to-revision", revision, "--yes", code=1)
        assert '"k/shared": permission denied' in output and "Wrote 2 of 3" in output


@pytest.mark.extended
@pytest.mark.parametrize("kind", ["apus", "etcd34"])
def test_a_killed_run_is_continued_by_a_user_with_only_that_prefix(api, kind):
    with running(api, kind) as store:
        lease = store.grant()
        for batch in range(200):
            puts = [api.rpc.RequestOp(request_put=api.rpc.PutRequest(key=b"h/%d/%d" % (batch, n), value=b"v", lease=lease))
                    for n in range(100)]
            revision = store.kv.Txn(api.rpc.TxnRequest(success=puts), timeout=30).header.revision
        before, start = store.contents("h/"), store.delete("h/")
        arguments = ["--prefix", "h/", "--to-revision", revision, "--yes"]
        with subprocess.Popen(store.command(*arguments), stdout=subprocess.DEVNULL, env={}) as process:
            until(lambda: store.revision() > start, 120, "first write")
            process.kill()
        assert len(store.contents("h/")) < len(before)
        enable_authentication(store.cluster, "h/")
        assert "permission denied" in store.undo("--user=app:secret", "--prefix", "", *arguments, code=1)
        store.undo("--user=app:secret", *arguments)
        store.cluster.ctl("--user=root:secret", "auth", "disable", check=True)
        assert store.contents("h/") == before and {kv.version for kv in store.range("h/").kvs} == {1}
