"""One thing at a time is held up, and the member must name it. The unit tests have exact times, and the other steps."""

import base64
import contextlib
import json
import re
import signal
import subprocess
import time

import pytest
from kit import APUSCTL, ROOT, Cluster, http2, shims, until, users
from kit.boundaries import source
from kit.client import Client
from kit.diagnosis import doctor

EVERY_REQUEST = ["--warning-unary-request-duration=1ns", "--bcrypt-cost=4"]
RECEIVED, SYNCED = "grpc_server_msg_received_total", "etcd_disk_wal_fsync_duration_seconds_count"
APPLIED = "etcd_server_proposals_applied_total"


@pytest.fixture(scope="module")
def cluster():
    cluster = Cluster(flags=["--election-timeout=10000", "--leader-handover=false", "--read-window=4"])
    library = shims.build("hanging_sync", cluster.folder)
    for member in cluster.members:
        member.environment |= {"LD_PRELOAD": str(library), "HANGING_SYNC": f"{member.data}.hangs"}
    with cluster:
        yield cluster


@pytest.fixture(params=["leader", "follower"])
def role(request):
    return request.param


@pytest.fixture
def member(cluster, role):
    member = cluster.leader() if role == "leader" else cluster.followers()[0]
    cluster.ctl("--command-timeout=20s", "put", "settled", "", check=True)
    cluster.wait_applied()
    return member


@contextlib.contextmanager
def hanging(folder, members):
    with contextlib.ExitStack() as stack:
        for member in members:
            link = member.data.with_suffix(".hangs")
            link.symlink_to(f"member/{folder}")
            stack.callback(link.unlink)
        yield


@contextlib.contextmanager
def paused(members):
    with contextlib.ExitStack() as stack:
        for member in members:
            member.signal(signal.SIGSTOP)
            stack.callback(member.signal, signal.SIGCONT)
        yield


def others(member):
    return [each for each in member.cluster.members if each is not member]


def slow_lines(member):
    return [json.loads(line) for line in member.log_text().split("\n")[:-1] if '"request stats"' in line]


def line_about(member, text):
    return until(lambda: [line for line in slow_lines(member) if text in line["request content"]], details=member.log_text)[0]


@contextlib.contextmanager
def held(member, counter=RECEIVED):
    """The counter shows that the request has reached the obstacle. It is then held for longer than that took, however busy the machine."""
    before, start = member.metric(counter), time.monotonic()
    yield
    until(lambda: member.metric(counter) > before, what=counter)
    time.sleep(0.5 + time.monotonic() - start)


def cause(api, member, method, counter=RECEIVED, **fields):
    """Of a call that its client gives up."""
    client = Client(api, member.endpoint)
    request = getattr(api.rpc, f"{method.replace('Compact', 'Compaction')}Request")(**fields)
    with client.channel, held(member, counter):
        call = getattr(client.kv, method).future(request)
    call.cancel()
    line = line_about(member, fields["key"].decode() if "key" in fields else f"revision:{fields['revision']}")
    assert line["error"] and line["client"] == "address:127.0.0.1"
    assert line["cause"] in [step.split()[0] for step in line["steps"]]
    return line["cause"]


def test_all_disks(api, member):
    with hanging("wal", member.cluster.members):
        assert cause(api, member, "Put", key=b"all-disks", value=b"private" * 1000) == "disk"
    assert "privateprivate" not in member.log_text()


def test_the_other_disks(api, member):
    with hanging("wal", others(member)):
        assert cause(api, member, "DeleteRange", SYNCED, key=b"other-disks") == "quorum"


def test_a_wal_that_has_used_up_its_reserve(api, cluster):
    member, client = cluster.followers()[0], Client(api, cluster.leader().endpoint)
    with hanging("wal", [member]):
        for _ in range(36):
            client.put(b"ballast", bytes(1 << 20), timeout=30)
        until(lambda: member.raft_index("committed") == cluster.leader().raft_index("committed"))
        assert cause(api, member, "Put", key=b"put-at-the-wal") == "disk"
        assert cause(api, member, "Range", key=b"read-at-the-wal") == "disk"
    cluster.wait_applied()


def test_a_write_below_the_limit_for_warnings_is_explained_as_in_etcd(api):
    with Cluster(["apus"], flags=["--unsafe-sync-delay=150ms", "--warning-unary-request-duration=1m"]) as cluster:
        member = cluster.members[0]
        Client(api, member.endpoint).put(b"rather-slow", b"", timeout=30)
        member.wait_log('"slow request"')
        line = next(json.loads(line) for line in member.log_text().splitlines() if '"slow request"' in line)
        assert (line["level"], line["method"], line["key"]) == ("info", "Put", "rather-slow") and line["steps"]
        assert "rather-slow" in doctor(cluster)[1]["requests"]["details"][0]


def test_the_other_members(api, member, role):
    step, counter = ("quorum", SYNCED) if role == "leader" else ("leader", RECEIVED)
    with paused(others(member)):
        assert cause(api, member, "Range", key=b"lonely-read") == step
        assert cause(api, member, "Put", counter, key=b"lonely-write") == step


def test_the_store(api, member):
    revision = member.status()["header"]["revision"]
    with hanging("store", [member]):
        assert cause(api, member, "Compact", APPLIED, revision=revision, physical=True) == "apply"


def test_a_write_rate(api, member, role):
    subprocess.run([APUSCTL, "--endpoints", member.endpoint, "quota", "set", f"{role}/", "--write-rate", "1kB"], check=True)
    Client(api, member.endpoint).put(f"{role}/burst".encode(), bytes(200_000), timeout=60)
    assert cause(api, member, "Put", key=f"{role}/late".encode(), value=bytes(100_000)) == "queue-rate"


def test_a_client_that_does_not_read(api, member):
    client, path = Client(api, member.endpoint), b"/etcdserverpb.KV/Range"
    for number in range(8):
        client.put(b"large/%d" % number, bytes(1 << 20), timeout=30)
    with held(member):
        call = http2.SlowCall(member.endpoint, path, api.rpc.RangeRequest(key=b"large/", range_end=b"large0").SerializeToString())
        call.socket.sendall(http2.request(3, path, api.rpc.RangeRequest(key=b"behind").SerializeToString()))
    call.close()
    assert [line_about(member, text)["cause"] for text in ("large0", "behind")] == ["send", "queue-reads"]


def test_a_flood_of_slow_requests_is_counted(api):
    with Cluster(["apus"], flags=EVERY_REQUEST) as cluster:
        member, start = cluster.members[0], time.monotonic()
        with contextlib.closing(http2.Connection(member.endpoint)) as connection:
            connection.call_all(b"/etcdserverpb.KV/Put", [api.rpc.PutRequest(key=b"flood").SerializeToString()] * 300)
        client = Client(api, member.endpoint)
        until(lambda: client.put(b"later", b"", timeout=30) and any(line["key"] == "later" for line in slow_lines(member)), interval=0.3)
        lines = slow_lines(member)
        assert len(lines) <= 10 * (time.monotonic() - start + 1)
        assert sum(1 + line.get("skipped-requests", 0) for line in lines) > 300


def test_users_see_only_their_own_keys_and_nobody_sees_secrets():
    with Cluster(["apus"], flags=[*EVERY_REQUEST, "--log-level=debug", "--unsafe-sync-delay=50ms"]) as cluster:
        member, odd = cluster.members[0], b"app/\x1b[2J\n\xff"
        users.enable(cluster)
        member.stop()  # It forgets those requests, which leaves room for all that follow.
        member.start().wait_ready()
        root, app = users.login(member.endpoint, "root", "rootpw"), users.login(member.endpoint)
        for token, key in [(root, b"hidden"), (root, b"app/shared"), (app, odd)]:
            assert "header" in users.post(member, "kv/put", token, key=key, value=b"private-value")

        def report(token):
            return users.post(member, "apus/usage", token, view="slow")

        def seen(token):
            return {base64.b64decode(each["key"]): each["client"] for each in report(token)["requests"]}

        assert "user name is empty" in report(None)["message"]
        assert seen(app) == {b"app/shared": "others", odd: "user:app"}
        assert seen(root)[b"hidden"] == "user:root"
        login = next(each for each in report(root)["requests"] if each["method"] == "Authenticate")
        assert {"catch-up", "password"} <= {step["name"] for step in login["steps"]}
        assert line_about(member, "[2J")["key"] == r"app/\x1b[2J\n\xff"
        details = "\n".join(doctor(cluster, "--user=app:pw")[1]["requests"]["details"])
        assert r'm1: Put "app/\x1b[2J\n\xff" by user:app took' in details and "hidden" not in details
        assert doctor(cluster, "--user=app:pw", "--keys=false")[1]["requests"]["state"] == "unseen"
        everything = member.log_text() + json.dumps(report(root))
        assert not [secret for secret in ("private-value", "rootpw", root, app) if secret in everything]


def test_the_manual_has_a_cure_for_each_step():
    steps = re.findall(r'\("([a-z-]+)", "', source("**/CallStep.swift"))
    assert steps and sorted(steps) == sorted(re.findall(r"^\| `([a-z-]+)` \|", (ROOT / "docs/operate/slow-requests.md").read_text(), re.MULTILINE))
