"""The audit log: what it says, what it never says, and what happens when its disk fails."""

import base64
import json
import os
import resource
import shutil
import signal
import subprocess
from socket import create_server

import pytest
from kit import BUILD, Cluster, open_channel, until
from kit.certificates import Authority
from kit.client import Client
from kit.disks import mounted
from kit.users import enable, jwt_flag, login, post
from kit.websocket_client import WebSocket

from .audit_logs import audited, keys, line, lines

SECRET = b"never logged"
LOST = "apus_audit_lost_lines_total"


def test_every_way_in_is_logged_by_the_receiving_member(api, tmp_path):
    with audited(tmp_path, size=2) as cluster:
        member, other = cluster.members
        enable(cluster, endpoints=[member.endpoint])
        token, root = login(member.endpoint), login(member.endpoint, "root", "rootpw")
        Client(api, member.endpoint).kv.Put(api.rpc.PutRequest(key=b"app/grpc", value=SECRET), metadata=[("token", token)], timeout=30)
        post(member, "kv/put", token, key=b"app/json", value=SECRET)
        post(member, "/ui/v3/kv/put", token, key=b"app/ui", value=SECRET)
        socket = WebSocket(member.client_port, "/v3/kv/put", f"Bearer, {token}")
        socket.send(json.dumps({"key": base64.b64encode(b"app/socket").decode()}))
        socket.receive()
        for revision, way in enumerate(("grpc", "json", "ui", "socket"), 2):
            found = line(member, user="app", proof="token", method="Put", keys=keys("put", f"app/{way}"), result="ok", revision=revision)
        assert found["address"] == f"127.0.0.1:{socket.socket.getsockname()[1]}" and found["member"] == "m1"
        socket.socket.close()
        other_id = int(post(other, "maintenance/status", root)["header"]["member_id"])
        post(member, f"/ui/members/{other_id:x}/v3/maintenance/defragment", root)
        assert line(other, method="Defragment", user="root", result="ok")["address"].startswith("127.0.0.1:")
        assert len(lines(other.audit)) == 1
        post(member, "auth/user/changepw", root, name="root", password=SECRET.decode())
        line(member, method="UserChangePassword", user="root", result="ok")
        text = member.audit.read_bytes()
        assert not any(each in text for each in (SECRET, base64.b64encode(SECRET), b"rootpw", token.encode(), root.encode()))


@pytest.mark.parametrize("level, expected", [("admin", "Compact"), ("writes", "Put Compact"), ("all", "Put Range Txn Alarm Compact Watch")])
def test_a_level_selects_calls_but_keeps_all_denials(api, tmp_path, level, expected):
    with audited(tmp_path, f"--audit-level={level}", jwt_flag(tmp_path)) as cluster, open_channel(cluster.endpoints[0]) as channel:
        (member,) = cluster.members
        enable(cluster)
        root, app = login(member.endpoint, "root", "rootpw"), login(member.endpoint)
        start = lines_until_login(member)
        for token in (root, app):
            for path in ("kv/put", "kv/range", "kv/txn", "maintenance/alarm", "kv/compaction"):
                post(member, path, token, key=b"k", revision=2, success=[{"request_range": {"key": b"k"}}],
                     action="GET" if token is root else "DEACTIVATE")
            requests = iter([api.rpc.WatchRequest(create_request={"key": b"k"})])
            next(api.grpc.WatchStub(channel).Watch(requests, metadata=[("token", token)], timeout=30))
        for path in ("lock/lock", "election/observe"):
            post(member, path, app, name=b"k")
        for token in (None, "made.up"):
            post(member, "kv/range", token, key=b"k")
        post(member, "auth/authenticate", name="root", password="wrong")
        member.stop()
        assert [(each["method"], each["user"], each["proof"], each["result"]) for each in lines(member.audit)[start:]] == [
            *((method, "root", "jwt", "ok") for method in expected.split()),
            *((method, "app", "jwt", "denied") for method in ("Put", "Range", "Txn", "Alarm", "Compact", "Watch", "Lock", "Observe")),
            ("Range", "", "none", "denied"), ("Range", "", "invalid-token", "denied"), ("Authenticate", "", "password", "denied")]
        line(member, result="denied", keys=keys("watch", "k"))


def lines_until_login(member):
    found = line(member, method="Authenticate", user="app")
    return lines(member.audit).index(found) + 1


def test_a_certificate_is_a_proof(tmp_path):
    authority = Authority(tmp_path)
    authority.sign("stranger")
    flags = [*authority.server_flags("stranger"), "--trusted-ca-file", authority.root, "--client-cert-auth"]
    with audited(tmp_path, *flags, client_scheme="https", ctl_flags=authority.ctl_flags("stranger")) as cluster:
        enable(cluster)
        cluster.ctl("user", "list")
        line(cluster.members[0], method="UserList", user="stranger", proof="certificate", result="denied")
        line(cluster.members[0], method="RoleGrantPermission", user="root", proof="token", certificate="stranger", permission="readwrite")


def test_keys_stay_text_and_a_transaction_shows_its_branch(tmp_path):
    with audited(tmp_path) as cluster:
        (member,) = cluster.members
        odd = 'é"}\n{"user":"root\\\x1b'
        for key in (odd.encode(), b"\xff", b"x" * 5000):
            post(member, "kv/put", key=key, value=bytes(400_000))
        line(member, keys=keys("put", odd))
        line(member, keys=keys("put", "\ufffd", **{"key-base64": "/w=="}))
        line(member, keys=keys("put", "x" * 4096), truncated=True)
        lease = post(member, "lease/grant", TTL=600, ID=255)["ID"]
        line(member, method="LeaseGrant", lease=f"{255:016x}")
        for _ in range(2):
            post(member, "kv/txn", compare=[{"key": b"k", "version": 0}],
                 success=[{"request_put": {"key": b"k", "lease": lease}}, {"request_range": {"key": b"a", "range_end": b"\0"}}],
                 failure=[{"request_txn": {"success": [{"request_delete_range": {"key": b"k"}}]}}])
        line(member, succeeded=True, revision=5,
             keys=keys("put", "k", lease=f"{255:016x}") + keys("get", "a", **{"range-end": "\0"}) + keys("compare", "k"))
        line(member, succeeded=False, revision=6, deleted=1, keys=keys("delete", "k", nested=True) + keys("compare", "k"))
        post(member, "kv/deleterange", key=b"a", range_end=b"\0", prev_kv=True)
        line(member, method="DeleteRange", deleted=3, revision=7)
        post(member, "kv/put", key=b"k", lease=1)
        line(member, result="failed", error="etcdserver: requested lease not found")


def test_a_write_without_a_response_has_an_unknown_outcome(api, tmp_path):
    with audited(tmp_path, size=2) as cluster:
        leader, (follower,) = cluster.leader(), cluster.followers()
        client = Client(api, leader.endpoint)
        client.put(b"connect", b"", timeout=30)
        follower.signal(signal.SIGSTOP)
        abandoned = client.kv.Put.future(api.rpc.PutRequest(key=b"abandoned"))
        until(lambda: leader.metric('grpc_server_msg_received_total{grpc_method="Put"') == 2)
        abandoned.cancel()
        assert "header" not in post(leader, "kv/put", key=b"late")
        for key in ("abandoned", "late"):
            line(leader, keys=keys("put", key), result="unknown")


def test_padding_neither_hides_a_change_nor_floods_the_file(tmp_path):
    with audited(tmp_path) as cluster:
        (member,) = cluster.members
        operations = [{"request_range": {"key": b"\1" * 4000}}] * 20 + [{"request_delete_range": {"key": b"victim"}}]
        post(member, "kv/txn", success=operations)
        assert line(member, method="Txn", result="ok")["keys"][-1:] == keys("delete", "victim")
        enable(cluster)
        post(member, "kv/txn", success=operations)
        assert len(json.dumps(line(member, method="Txn", result="denied"))) < 8000


def write_long_lines(api, member, count):
    """Each line has about 240 KB."""
    client = Client(api, member.endpoint)
    for _ in range(count):
        client.kv.Txn(api.rpc.TxnRequest(success=[{"request_delete_range": {"key": b"\1" * 4000}}] * 10), timeout=30)


def test_the_file_is_private_and_rotates(api, tmp_path):
    (tmp_path / "m1.audit").touch()
    (tmp_path / "m1.audit").chmod(0o644)
    with audited(tmp_path, '--log-rotation-config-json={"maxsize": 1}') as cluster:
        write_long_lines(api, cluster.members[0], 6)
        until(lambda: sorted(len(lines(file)) for file in tmp_path.iterdir()) == [2, 4], despite=FileNotFoundError)
    assert {file.stat().st_mode & 0o777 for file in tmp_path.iterdir()} == {0o600}


@pytest.mark.parametrize("limit", ["", ', "maxbackups": 100'])
def test_old_files_go_before_they_fill_the_disk_unless_a_limit_is_set(api, tmp_path, limit):
    with (mounted(tmp_path / "disk", "mount", "-t", "tmpfs", "-o", "size=10m", "tmpfs") as disk,
          audited(disk, f'--log-rotation-config-json={{"maxsize": 1{limit}}}') as cluster):
        (member,) = cluster.members
        for _ in range(8):
            write_long_lines(api, member, 4)
        post(member, "kv/put", key=b"last")
        line(member, keys=keys("put", "last"))
        deleted = member.log_text().count("deleted the oldest file of the audit log")
        old = [file for file in disk.iterdir() if file != member.audit]
        assert member.metric(LOST) == 0 and len(old) + deleted == 7
        assert (len(old) == 7) if limit else (4 <= len(old) <= 5)


def test_a_hung_output_delays_no_call_and_the_loss_is_counted(api, tmp_path):
    os.mkfifo(tmp_path / "m1.audit")
    with open(os.open(tmp_path / "m1.audit", os.O_RDONLY | os.O_NONBLOCK), "rb") as pipe, audited(tmp_path) as cluster:
        (member,) = cluster.members
        write_long_lines(api, member, 75)
        received = bytearray()
        until(lambda: received.extend(pipe.read() or b"") or b"lost-lines" in received[-100:], 60, interval=0.001)
        *written, notice = map(json.loads, received.splitlines())
        assert notice["lost-lines"] == member.metric(LOST) == 75 - len(written) > 0


def test_a_full_disk_leaves_no_partial_line(tmp_path):
    """A limit on the size of files stands for the disk. The file is sparse, and larger than all others of the member."""
    size = 1 << 40
    with open(tmp_path / "m1.audit", "w+b") as file:
        os.pwrite(file.fileno(), b"\n", size - 1)
        with audited(tmp_path, '--log-rotation-config-json={"maxsize": 2000000}') as cluster:
            (member,) = cluster.members
            for key, limit in ((b"lost", size + 20), (b"kept", resource.RLIM_INFINITY)):
                resource.prlimit(member.process.pid, resource.RLIMIT_FSIZE, (limit, resource.RLIM_INFINITY))
                assert "header" in post(member, "kv/put", key=key)
                until(lambda: member.metric(LOST) == 1)
            member.stop()
        member.audit.unlink()
        file.seek(size)
        kept, notice = map(json.loads, file)
    assert kept["keys"] == keys("put", "kept") and notice["lost-lines"] == 1


def test_the_log_follows_its_path(tmp_path):
    folder = tmp_path / "logs"
    folder.mkdir()
    (folder / "m1.audit").write_text('{"time":"torn')
    with audited(folder) as cluster:
        (member,) = cluster.members
        post(member, "kv/put", key=b"k")
        until(lambda: member.audit.read_text().startswith('{"time":"torn\n{"time"'))
        for revision, take_away in enumerate((member.audit.unlink, lambda: member.audit.rename(folder / "old")), 3):
            take_away()
            post(member, "kv/put", key=b"k")
            until(member.audit.exists)
            line(member, revision=revision)
            assert member.audit.stat().st_mode & 0o777 == 0o600
        shutil.rmtree(folder)
        post(member, "kv/put", key=b"lost")
        until(lambda: member.metric(LOST) == 1)
        folder.mkdir()
        post(member, "kv/put", key=b"k")
        until(member.audit.exists)
        line(member, **{"lost-lines": 1})


def test_lines_wait_for_the_first_reader_of_a_pipe(tmp_path):
    os.mkfifo(tmp_path / "m1.audit")
    with audited(tmp_path) as cluster:
        post(cluster.members[0], "kv/put", key=b"early")
        with open(os.open(tmp_path / "m1.audit", os.O_RDONLY | os.O_NONBLOCK), "rb") as pipe:
            assert json.loads(until(pipe.read))["keys"] == keys("put", "early")


def test_standard_output_may_be_a_socket_as_under_systemd():
    with create_server(("127.0.0.1", 0)) as journal:
        cluster = Cluster(["apus"], ["--audit-log=/dev/stdout"])
        cluster.prefix = ["bash", "-c", f'exec "$@" > /dev/tcp/127.0.0.1/{journal.getsockname()[1]}', "bash"]
        with cluster, journal.accept()[0] as output:
            post(cluster.members[0], "kv/put", key=b"k")
            output.settimeout(60)
            assert json.loads(output.makefile().readline())["keys"] == keys("put", "k")


@pytest.mark.parametrize("flags, error", [
    (["--audit-log=missing/audit"], "missing/audit"), (["--audit-log=log", "--log-outputs=log"], "a file of its own"),
    (["--audit-level=reads"], "audit-level")])
def test_a_member_does_not_start_without_its_audit_log(tmp_path, flags, error):
    done = subprocess.run([BUILD / "apus", *flags], cwd=tmp_path, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode > 0 and error in done.stderr
