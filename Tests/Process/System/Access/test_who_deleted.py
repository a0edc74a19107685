"""`apusutl audit` names whoever has deleted a key, or says that it cannot know."""

import gzip
import json
import subprocess

import pytest
from kit import APUSUTL, until
from kit.users import enable, login, post

from .audit_logs import audited, keys


def audit(*arguments):
    done = subprocess.run([APUSUTL, "audit", *arguments], capture_output=True, text=True, timeout=60, check=False)
    return done.returncode, done.stdout + done.stderr


def test_every_way_to_delete_a_key_is_found(tmp_path):
    with audited(tmp_path, "--election-timeout=2000", size=2) as cluster:
        one, other = cluster.members
        enable(cluster)
        app, root = login(one.endpoint), login(other.endpoint, "root", "rootpw")

        def put(key, ttl):
            lease = post(one, "lease/grant", app, TTL=ttl)["ID"]
            return "header" in post(one, "kv/put", app, key=key, lease=lease) and lease

        for key in (b"app/txn", b"app/\xff"):
            put(key, 600)
        post(one, "lease/revoke", app, ID=put(b"app/revoked", 600))
        post(one, "kv/txn", app, success=[{"request_delete_range": {"key": b"app/txn"}}])
        # On a busy machine, the lease can end before the put.
        until(lambda: put(b"app/expired", 2), 60)
        until(lambda: list(post(other, "kv/range", root, key=b"app/expired")) == ["header"], 60)
        assert post(other, "kv/deleterange", root, key=b"app/", range_end=b"app0")["deleted"] == "1"
        cluster.wait_applied()
        for member in cluster.members:
            member.stop()
    for key, answer in (("app/revoked", "5 when app from 127.0.0.1:"), ("app/txn", "6 by app"),
                        ("app/expired", "8 when its lease"), (b"app/\xff", "9 by root")):
        code, text = audit(key, other.audit, one.audit)
        assert code == 0 and f"deleted at revision {answer}" in text and ("root" in text) == ("root" in answer), text
    assert audit("app/txn", other.audit)[0] == 1


def call(method, revision, user="bob", **fields):
    """The clock runs backwards, so that only revisions give the order."""
    return {"time": f"{100 - revision}-{method}", "user": user, "address": "host", "method": method, "result": "ok", "revision": revision} | fields


PUT = call("Put", 2, "alice", keys=keys("put", "k", lease="01"))
ALL = keys("delete", "a", **{"range-end": "\0"})
CLEAR = call("DeleteRange", 4, "carol", keys=ALL, deleted=1)
DELETE = call("DeleteRange", 3, keys=keys("delete", "k"), deleted=1)
CANDIDATES = "only candidates"


@pytest.mark.parametrize("lines, code, answer", [
    ([PUT, call("Put", 3, keys=keys("put", "other")), CLEAR], 0, "4 by carol"),
    ([PUT, DELETE, CLEAR, DELETE], 0, "3 by bob"),
    ([PUT, CLEAR], 1, "no line says what revision 3 changed"),
    ([PUT, call("LeaseRevoke", 3, lease="02"), CLEAR], 1, CANDIDATES),
    ([PUT, call("LeaseRevoke", 3, lease="01")], 1, CANDIDATES),
    ([PUT, call("Txn", 3, keys=ALL)], 1, CANDIDATES),
    ([PUT, call("Txn", 3, keys=keys("delete", "k", nested=True), deleted=1)], 1, CANDIDATES),
    ([PUT, DELETE | {"result": "unknown"}], 1, CANDIDATES),
    ([PUT, DELETE | {"result": "denied"}, call("Txn", 2, keys=ALL)], 0, "still existed at revision 2"),
    ([PUT, call("LeaseExpired", 3, lease="01", keys=keys("delete", "a"), deleted=2000)], 0, "lease 01 expired"),
    ([PUT, call("LeaseExpired", 3, lease="01", keys=keys("delete", "a"), deleted=1), CLEAR], 0, "4 by carol"),
    ([DELETE, call("Put", 9, keys=keys("put", "other"))], 0, "may have changed again"),
    ([DELETE, PUT | {"revision": 3}], 1, "two changes have the revision 3"),
    ([PUT | {"keys": keys("put", "k")}, call("LeaseRevoked", 3, lease="01", keys=keys("delete", "a"), deleted=2000), CLEAR], 1, CANDIDATES),
    ([PUT, call("Txn", 3, keys=ALL + keys("put", "k"), deleted=1)], 0, "still existed at revision 3"),
    ([CLEAR], 1, "no line proves that it existed"),
    ([DELETE | {"user": "\x1b[2J\n"}], 0, r'by "\x1b[2J\n" from'),
])
def test_only_what_the_lines_prove_is_an_answer(tmp_path, lines, code, answer):
    (tmp_path / "log").write_text("\n".join(map(json.dumps, reversed(lines))))
    result, text = audit("k", tmp_path / "log")
    assert result == code and answer in text and ("cannot know" in text) == bool(code), text


def test_files_may_be_torn_compressed_or_from_windows(tmp_path):
    put, delete = (json.dumps(line, separators=(",", ":")) for line in (PUT, DELETE))
    text = f'\ufeff{put}\r\n\0\0\0\n{put[:30]}{delete}\r\n'
    for content in (text.encode(), gzip.compress(text.encode()), gzip.compress(text.encode())[:-4]):
        (tmp_path / "log").write_bytes(content)
        code, output = audit("k", tmp_path / "log", "-w", "json")
        assert code == 0 and "skipped damaged lines: 2" in output, output
        assert [json.loads(row)["user"] for row in output.splitlines()[:2]] == ["alice", "bob"]
    (tmp_path / "log").write_bytes(text.encode("utf-16-le"))
    for path, error in ((tmp_path / "log", "UTF-8"), (tmp_path, "is a directory"), (tmp_path / "missing", "no such file")):
        code, output = audit("k", path)
        assert code != 0 and error.lower() in output.lower(), output
