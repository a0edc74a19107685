"""Where Apus and etcd meet beyond plain service: signed tokens, hashes while compacting, each other's logs, tails that
nobody else has, downgrades, and peers that have no business there."""

import itertools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time
import urllib.request

import grpc
import pytest
from kit import APUSUTL, Cluster, open_channel, protos
from kit.certificates import Authority
from kit.swaps import ETCDS, compatible, rpc, swap, wait_for_version, wait_until_open
from kit.users import ROOT, check_rights, enable, login, put

from .mixed_clusters import expect_agreement, lead_by, until

# Of each run that only time makes stronger. APUS_SOAK=3600 makes it an hour.
SOAK = float(os.environ.get("APUS_SOAK", "5"))


def hashes(cluster, members=None):
    """What HashKV says at one revision, by member."""
    api = protos.load()
    revision = json.loads(cluster.ctl("get", "x", "-w", "json", check=True).stdout)["header"]["revision"]
    answers = {}
    for member in members or cluster.members:
        with open_channel(member.endpoint) as channel:
            # A follower may be a moment behind.
            answers[member.name] = until(lambda channel=channel: api.grpc.MaintenanceStub(channel).HashKV(
                api.rpc.HashKVRequest(revision=revision), timeout=5).hash)
    return answers


# MARK: Signed tokens


@pytest.mark.parametrize("old", ["etcd34", "etcd35"])
def test_signed_tokens_of_either_kind(old, tmp_path):
    """What one kind signs the other accepts, also after a restart; a change of users makes it old for both."""
    key, public = tmp_path / "key.pem", tmp_path / "key.pub"
    subprocess.run(["openssl", "genrsa", "-out", str(key), "2048"], check=True, capture_output=True)
    subprocess.run(["openssl", "rsa", "-in", str(key), "-pubout", "-out", str(public)], check=True,
                   capture_output=True)
    option = f"jwt,pub-key={public},priv-key={key},sign-method=RS256,ttl=5m"
    version = {"etcd34": "3.4", "etcd35": "3.5"}[old]
    with Cluster((old, "apus", old), flags=["--auth-token", option, "--bcrypt-cost", "4"]) as cluster:
        enable(cluster, version=version, endpoints=[cluster.endpoints[1]])
        tokens = {giver.kind: login(giver.endpoint) for giver in cluster.members[:2]}
        for member in cluster.members:
            check_rights(cluster, member.endpoint, version)
        for member in cluster.members[:2]:
            member.kill()
            member.start().wait_ready()
        for giver, taker in itertools.product(tokens, cluster.endpoints):
            put(taker, tokens[giver])
        cluster.ctl(*ROOT, "user", "add", "more:x", version=version, endpoints=[cluster.endpoints[0]], check=True)
        for giver, taker in itertools.product(tokens, cluster.endpoints):
            with pytest.raises(grpc.RpcError, match="revision of auth store is old|revision in header is old"):
                put(taker, tokens[giver])


# MARK: Compaction and hashes


@pytest.mark.parametrize("leads", ["apus", "etcd35"])
def test_no_alarm_while_compacting(leads):
    """Hashes are compared every two seconds, by either kind, while keys are deleted at the very revisions at which
    clients compact, physically and not."""
    cluster = Cluster(("apus", "etcd35", "apus" if leads == "etcd35" else "etcd35"),
                      flags=["--experimental-corrupt-check-time=2s"])
    for member in cluster.members:
        if member.kind == "apus":  # etcd 3.5.1 has no such check
            member.environment = {"ETCD_FEATURE_GATES": "CompactHashCheck=true", "ETCD_COMPACT_HASH_CHECK_TIME": "1s"}
    with cluster:
        leader = lead_by(cluster, leads)
        api = protos.load()
        kv = [api.grpc.KVStub(open_channel(m.endpoint)) for m in cluster.members]
        checked, rounds = "finished peer corruption check", 0
        deadline = time.monotonic() + SOAK
        while time.monotonic() < deadline or leader.log_text().count(checked) < 2:
            assert time.monotonic() < deadline + 20, "nobody compares hashes"
            rounds += 1
            for number in range(20):
                kv[number % 3].Put(api.rpc.PutRequest(key=b"k%d" % (number % 7), value=b"%d" % rounds), timeout=10)
            gone = kv[rounds % 3].DeleteRange(api.rpc.DeleteRangeRequest(key=b"k%d" % (rounds % 7)), timeout=10)
            assert gone.deleted == 1
            kv[(rounds + 1) % 3].Compact(
                api.rpc.CompactionRequest(revision=gone.header.revision, physical=rounds % 2 == 0), timeout=10)
            time.sleep(0.02)
        assert cluster.ctl("alarm", "list", check=True).stdout == ""
        # etcd 3.5.1 refuses a hash of exactly the compacted revision.
        cluster.ctl("put", "after", "v", check=True)
        assert len(set(hashes(cluster).values())) == 1
        assert rounds > 5


# MARK: Logs


def torn_tail(member):
    """Puts the start of a record that never got whole behind the last one of a killed member's log."""
    last = max((member.data / "member" / "wal").glob("*.wal"))
    end = (len(last.read_bytes().rstrip(b"\0")) + 7) // 8 * 8
    with open(last, "r+b") as file:
        file.seek(end)
        # Longer than two sectors: etcd takes a record for torn if one of its sectors is all zeros.
        file.write((1100).to_bytes(8, "little") + b"\x08\x02\x10")
    return last


def test_etcd_starts_on_a_log_of_apus():
    """etcd reads a log that Apus has written and cut, with a torn record at its end, and becomes that member."""
    with Cluster(("apus", "etcd35", "etcd35")) as cluster:
        member = cluster.members[0]
        cluster.ctl("put", "first", "1", check=True)
        api = protos.load()
        with open_channel(member.endpoint) as channel:
            stub = api.grpc.KVStub(channel)
            # More than one segment of 64 MB.
            pending = [stub.Put.future(api.rpc.PutRequest(key=b"big%d" % (n % 3), value=bytes([n]) * 1_000_000),
                                       timeout=60) for n in range(70)]
            for each in pending:
                each.result()
        lease = cluster.ctl("lease", "grant", "600", check=True).stdout.split()[1]
        cluster.ctl("put", "leased", "v", "--lease", lease, check=True)
        cluster.ctl("del", "first", check=True)
        member.kill()
        assert len(list((member.data / "member" / "wal").glob("*.wal"))) == 2
        torn_tail(member)
        shutil.rmtree(member.data / "member" / "store")
        member.kind = "etcd35"
        member.start().wait_ready(30)
        expect_agreement(cluster)
        assert len(set(hashes(cluster).values())) == 1
        shown = cluster.ctl("lease", "timetolive", lease, "--keys", endpoints=[member.endpoint], check=True).stdout
        assert "leased" in shown
        # It is a full member: with another one gone, it makes the majority.
        cluster.members[1].kill()
        until(lambda: cluster.ctl("put", "after", "v", endpoints=[member.endpoint]).returncode == 0, 20)


# MARK: Tails


@pytest.mark.parametrize("leads", ["apus", "etcd35"])
def test_a_tail_that_nobody_else_has(leads):
    """A leader cut off with thousands of entries of its own gives them up for those of a leader of the other kind."""
    others = "etcd35" if leads == "apus" else "apus"
    with Cluster((leads, others, others)) as cluster:
        lead_by(cluster, leads)
        alone, rest = cluster.members[0], cluster.members[1:]
        api = protos.load()
        with open_channel(alone.endpoint) as channel:
            stub = api.grpc.KVStub(channel)
            stub.Put(api.rpc.PutRequest(key=b"common", value=b"v"), timeout=5)
            for member in rest:
                member.kill()
            tail = [stub.Put.future(api.rpc.PutRequest(key=b"tail%d" % n, value=b"v"), timeout=3)
                    for n in range(4000)]
            # It leads for as long as it does not know that it is alone, and has all of them in its log by then.
            time.sleep(0.7)
            alone.kill()
            done = sum(each.done() and each.exception() is None for each in tail)
        assert done == 0
        for member in rest:
            member.start()
        endpoints = [m.endpoint for m in rest]
        until(lambda: cluster.ctl("put", "after", "v", endpoints=endpoints).returncode == 0, 20)
        assert cluster.ctl("get", "tail", "--prefix", "--keys-only", endpoints=endpoints, check=True).stdout == ""
        for number in range(100):
            cluster.ctl("put", f"new{number % 5}", str(number), endpoints=endpoints[:1], check=True)
        alone.start().wait_ready()
        expect_agreement(cluster)
        assert len(set(hashes(cluster).values())) == 1
        assert cluster.ctl("get", "tail", "--prefix", "--keys-only", "--consistency=s", endpoints=[alone.endpoint],
                           check=True).stdout == ""


# MARK: Transactions that only the member that is asked looks at whole


@pytest.mark.parametrize("kinds", [("apus", "etcd34", "apus"), ("apus", "etcd35", "apus")])
def test_a_transaction_that_reads_at_an_impossible_revision(kinds):
    """Members of etcd before 3.7 write all the same unless they were asked themselves."""
    api, rpc = protos.load(), protos.load().rpc

    def state(member):
        with open_channel(member.endpoint) as channel:
            rows = api.grpc.KVStub(channel).Range(
                rpc.RangeRequest(key=b"\0", range_end=b"\0", serializable=True), timeout=5)
            return rows.header.revision, [row.SerializeToString() for row in rows.kvs]

    with Cluster(kinds) as cluster:
        for number in range(5):
            cluster.ctl("put", "k", str(number), check=True)
        cluster.ctl("compact", "4", check=True)
        for member in cluster.members:
            with open_channel(member.endpoint) as channel:
                kv = api.grpc.KVStub(channel)

                def txn(revision, kv=kv):
                    return kv.Txn(rpc.TxnRequest(success=[
                        {"request_put": {"key": b"new", "value": b"v"}},
                        {"request_range": {"key": b"k", "revision": revision}}]), timeout=5)

                for revision, text in ((10**6, "future revision"), (2, "has been compacted")):
                    with pytest.raises(grpc.RpcError, match=text):
                        txn(revision)
                answer = until(lambda txn=txn: txn(5))
                assert answer.succeeded and answer.header.revision > 6
                assert [answer.responses[0].response_put.header.revision, answer.responses[1].response_range.kvs[0].value] == [
                    answer.header.revision, b"3"]
            until(lambda: state(cluster.members[0]) == state(cluster.members[1]) == state(cluster.members[2]))


# MARK: Downgrades


def downgrade(member, action, version=""):
    api = protos.load()
    with open_channel(member.endpoint) as channel:
        try:
            return api.grpc.MaintenanceStub(channel).Downgrade(
                api.rpc.DowngradeRequest(action=action, version=version), timeout=2).version
        except grpc.RpcError as error:
            return error.details()


def told(member):
    """What a member's page for other members says of a downgrade."""
    with urllib.request.urlopen(f"{member.peer_url}/downgrade/enabled", timeout=5) as answer:
        return answer.read().decode()


VALIDATE, ENABLE, CANCEL = 0, 1, 2


@pytest.mark.parametrize("leads", ["apus", "etcd35"])
def test_a_downgrade_that_etcd_begins(leads):
    """It is recorded, shown, kept over restarts and snapshots, and cancelled, by members of both kinds."""
    cluster = Cluster(("apus", "etcd35", "apus"))
    for member in cluster.members:
        member.environment = {"ETCD_SNAPSHOT_COUNT": "50"} | (
            {"ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES": "10"} if member.kind == "apus" else {})
    with cluster:
        lead_by(cluster, leads)
        ours, etcd, late = cluster.members
        # The version rises to 3.5 only while all members run, and etcd refuses the downgrade before that.
        wait_for_version(etcd, "3.5")
        assert {told(m) for m in cluster.members} == {"false"}
        assert downgrade(ours, ENABLE, "3.4.0") == "etcdserver: invalid downgrade target version"
        late.stop()
        # It may have been the one that led; who leads now decides from where on the log is kept.
        lead_by(cluster, leads)
        # etcd 3.5.1 lets its own caller wait in vain, in a cluster of its own as well; the entry is made.
        downgrade(etcd, ENABLE, "3.4.0")
        until(lambda: told(ours) == "true" == told(etcd))
        for member in (ours, etcd):
            assert downgrade(member, VALIDATE, "3.4.0") in (
                "etcdserver: cluster has a downgrade job in progress",
                "etcdserver: cluster has a downgrade process in progress"), member.kind
            assert downgrade(member, VALIDATE, "3.3.0") == "etcdserver: invalid downgrade target version"
        api = protos.load()
        with open_channel(ours.endpoint) as channel:
            info = api.grpc.MaintenanceStub(channel).Status(api.rpc.StatusRequest(), timeout=5).downgradeInfo
            assert (info.enabled, info.targetVersion) == (True, "3.4.0")
            stub = api.grpc.KVStub(channel)
            for number in range(6000 if leads == "etcd35" else 300):  # more than etcd keeps for slow members
                if number % 100 == 0:
                    pending, snapshots = [], ours.log_text().count("saved snapshot")
                pending.append(stub.Put.future(api.rpc.PutRequest(key=b"fill", value=b"%d" % number), timeout=10))
                if number % 100 == 99:
                    for each in pending:
                        each.result()
                    # Apus lets go of its log when the store's file has what is in it.
                    if leads == "apus":
                        until(lambda: ours.log_text().count("saved snapshot") > snapshots, 30)
        # One hears of it from a snapshot, one from its own store.
        late.start().wait_ready()
        late.wait_log("applied snapshot")
        until(lambda: told(late) == "true")
        ours.kill()
        ours.start().wait_ready()
        until(lambda: told(ours) == "true")
        assert "being downgraded to an older release" in ours.log_since_start()
        assert downgrade(ours, CANCEL) == "3.5"
        for member in cluster.members:
            until(lambda member=member: told(member) == "false")
        downgrade(etcd, ENABLE, "3.4.0")
        until(lambda: told(ours) == "true")
        downgrade(etcd, CANCEL)
        until(lambda: told(ours) == "false")
        expect_agreement(cluster)
        assert cluster.ctl("endpoint", "health").returncode == 0


# MARK: Peers that are none


def answer(member, head, body=b""):
    """Status line and body of what the peer port says to raw bytes. Streams are only begun."""
    with socket.create_connection(("127.0.0.1", member.peer_port), timeout=5) as peer:
        peer.sendall(head.replace("\n", "\r\n").encode() + b"\r\n" + body)
        peer.settimeout(5)
        data = b""
        while b"\r\n\r\n" not in data:
            more = peer.recv(65536)
            if not more:
                return data.split(b"\r\n")[0].decode()
            data += more
        top, _, rest = data.partition(b"\r\n\r\n")
        status = top.split(b"\r\n")[0].decode()
        length = re.search(rb"(?i)content-length: *(\d+)", top)
        while length and len(rest) < int(length[1]):
            rest += peer.recv(65536)
        return status, rest.decode() if length else "(a stream)"


def test_peers_that_have_no_business_here():
    """Wrong clusters, receivers, versions and messages are refused by Apus in the words of etcd."""
    with Cluster(("apus", "etcd35", "etcd35")) as cluster:
        removed = cluster.add("apus", "gone")
        removed.wait_ready()
        removed_id = cluster.listed()["gone"]["ID"]
        # The member that is removed may stop before it has answered.
        cluster.remove("gone", endpoints=cluster.endpoints[:3])
        ours, etcd, third = cluster.members
        ids = {m.name: m.status()["header"]["member_id"] for m in cluster.members}
        cluster_id = ours.status()["header"]["cluster_id"]
        sender = f"{ids[third.name]:x}"

        def request(member, verb="GET", path=None, *, cluster=f"{cluster_id:x}", version="3.5.0", least="3.0.0",
                    to=None, origin=sender, length=None):
            lines = [f"{verb} {path or '/raft/stream/message/' + origin} HTTP/1.1", "Host: x",
                     f"X-Server-From: {origin}", f"X-Server-Version: {version}", f"X-Min-Cluster-Version: {least}",
                     f"X-Etcd-Cluster-ID: {cluster}", f"X-Raft-To: {to or format(ids[member.name], 'x')}"]
            return "\n".join(lines + ([f"Content-Length: {length}"] if length is not None else [])) + "\n"

        cases = [
            ("another cluster", {"cluster": "deadbeef"}),
            ("no cluster", {"cluster": ""}),
            ("an old server", {"version": "2.0.0"}),
            ("a cluster from the future", {"least": "9.0.0"}),
            ("another receiver", {"to": "1234"}),
            ("an unknown sender", {"origin": "abcdef"}),
            ("a removed sender", {"origin": f"{removed_id:x}"}),
            ("no number", {"path": "/raft/stream/message/xyz"}),
            ("no kind of stream", {"path": f"/raft/stream/nothing/{sender}"}),
            ("the wrong verb", {"verb": "POST", "length": 0}),
            ("no message", {"verb": "POST", "path": "/raft", "length": 3}),
            ("a message to another cluster", {"verb": "POST", "path": "/raft", "length": 3, "cluster": "deadbeef"}),
            ("a snapshot that is none", {"verb": "POST", "path": "/raft/snapshot", "length": 3}),
        ]
        for name, change in cases:
            said = [answer(m, request(m, **change), b"\xff\xff\xff" if "length" in change else b"") for m in (ours, etcd)]
            if name == "a snapshot that is none":  # what follows is the decoder's own wording
                said = [(status, text[:30]) for status, text in said]
            assert said[0] == said[1], (name, said)
        # A receiver that never reads what it asked for: its stream is given up, nobody waits for it.
        streams = []
        for member in (ours, etcd):
            for kind in ("message", "msgapp"):
                peer = socket.create_connection(("127.0.0.1", member.peer_port), timeout=5)
                peer.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                peer.sendall((request(member, path=f"/raft/stream/{kind}/{sender}").replace("\n", "\r\n") + "\r\n").encode())
                streams.append(peer)
        value = "x" * 100_000
        for number in range(60):
            cluster.ctl("put", f"k{number % 3}", value, endpoints=[cluster.endpoints[number % 2]], check=True)
        for peer in streams:
            peer.close()
        expect_agreement(cluster)
        assert len(set(hashes(cluster).values())) == 1


@pytest.mark.parametrize("stranger", ["apus", "etcd35"])
def test_a_member_with_another_token(stranger):
    """It takes itself for a member of another cluster: neither kind tells it anything, and both go on."""
    other = "etcd35" if stranger == "apus" else "apus"
    cluster = Cluster((other, stranger, stranger))
    first, second, odd = cluster.members
    try:
        for member in (first, second):
            member.start()
        cluster.token = "another"
        odd.start()
        for member in (first, second):
            member.wait_ready()
        endpoints = [first.endpoint, second.endpoint]
        cluster.ctl("put", "k", "v", endpoints=endpoints, check=True)
        odd.wait_log("cluster ID mismatch")
        for member in (first, second):
            member.wait_log("cluster ID mismatch")
        assert cluster.ctl("--command-timeout=1s", "get", "k", "--consistency=s",
                           endpoints=[odd.endpoint]).stdout == ""
        assert odd.process.poll() is None
    finally:
        cluster.__exit__()


def test_peers_by_another_name(tmp_path):
    """A certificate with a name that is not allowed opens neither kind's peer port; the two members that have the right
    one go on."""
    authority = Authority(tmp_path)
    authority.sign("peer", common_name="peer")
    authority.sign("mallory", common_name="mallory")

    def flags(name):
        return [*authority.server_flags(name, prefix="peer-"), "--peer-trusted-ca-file", authority.root,
                "--peer-client-cert-auth", "--peer-cert-allowed-cn=peer"]
    cluster = Cluster(("apus", "etcd35", "etcd35"), peer_scheme="https", flags=flags("peer"))
    first, second, odd = cluster.members
    try:
        for member in (first, second):
            member.start()
        cluster.flags = flags("mallory")
        odd.start()
        for member in (first, second):
            member.wait_ready()
        endpoints = [first.endpoint, second.endpoint]
        cluster.ctl("put", "k", "v", endpoints=endpoints, check=True)
        for member in (first, second):
            member.wait_log("client certificate authentication failed" if member.kind == "apus"
                            else "rejected connection")
        assert cluster.ctl("--command-timeout=1s", "get", "k", "--consistency=s",
                           endpoints=[odd.endpoint]).stdout == ""
    finally:
        cluster.__exit__()


def test_a_late_founder_does_not_crash_etcd_3_4():
    """Founded without one member, the cluster has version 3.0, which does not say which entries the others can apply."""
    cluster = Cluster(("apus", "etcd34", "etcd35"))
    late, *founders = cluster.members
    try:
        for member in founders:
            member.start()
        for member in founders:
            member.wait_ready()
            member.wait_log("set initial cluster version")
        # The member of 3.4 tells its version only after Apus has seen that of the cluster.
        founders[0].process.send_signal(signal.SIGSTOP)
        try:
            late.start().wait_log("set cluster version", 40)
            time.sleep(0.3)
        finally:
            founders[0].process.send_signal(signal.SIGCONT)
        late.wait_ready(needs=founders)
        # The pause may have caused an election.
        until(lambda: cluster.ctl("put", "k", "v", endpoints=[founders[0].endpoint]).returncode == 0, 20)
    finally:
        cluster.__exit__()


def test_a_founder_of_3_4_that_apus_cannot_dial_keeps_the_quorum():
    cluster = Cluster(("apus", "etcd34", "etcd34"))
    apus, hidden, late = cluster.members
    hidden.peer_host = "127.0.0.2"  # It listens at another address, but can dial the others.
    cluster.initial_cluster = ",".join(f"{member.name}={member.peer_url}" for member in cluster.members)
    try:
        hidden.start()
        apus.start().wait_ready(60, needs=[hidden])
        late.start().wait_ready(60, needs=[hidden])
        until(lambda: cluster.ctl("put", "k", "v", endpoints=[late.endpoint]).returncode == 0, 20)
        assert hidden.running
    finally:
        cluster.__exit__()


@pytest.mark.parametrize("kind", ["etcd34", *ETCDS])
def test_every_release_can_be_the_late_founder(kind):
    """Apus cannot know its release, and etcd 3.4 and 3.7 each exit at the announcements of the other."""
    cluster = Cluster(("apus", "apus", kind))
    *founders, late = cluster.members
    try:
        for member in founders:
            member.start()
        for member in founders:
            member.wait_ready()
        late.start().wait_ready(60, needs=founders)
        founders[0].kill()
        until(lambda: cluster.ctl("put", "k", "v", endpoints=[late.endpoint]).returncode == 0, 20)
        listed = cluster.listed([late.endpoint])
        assert all(member.client_url in listed[member.name]["clientURLs"] for member in founders)
    finally:
        cluster.__exit__()


def expect_forbidden_put_nowhere(entrance, members, cluster):
    """etcd 3.5.1 applies forbidden puts in nested transactions."""
    api = protos.load()
    for command in ("user add root:pw", "user grant-role root root", "user add nobody:pw", "auth enable"):
        cluster.ctl(*command.split(), endpoints=[entrance.endpoint], check=True)
    nested = api.rpc.TxnRequest(success=[{"request_txn": {"success": [{"request_put": {"key": b"forbidden"}}]}}])
    with open_channel(entrance.endpoint) as channel, pytest.raises(grpc.RpcError, match="permission denied"):
        token = api.grpc.AuthStub(channel).Authenticate(api.rpc.AuthenticateRequest(name="nobody", password="pw"), timeout=20).token
        api.grpc.KVStub(channel).Txn(nested, metadata=[("token", token)], timeout=20)
    for member in members:
        assert rpc(member, "KV.Range", api.rpc.RangeRequest(key=b"forbidden"), "pw").count == 0, member.name


def restart_on_export(member, kind):
    member.stop()
    output = member.data.with_name("exported")
    subprocess.run([APUSUTL, "export", "--data-dir", member.data, "--output-dir", output], capture_output=True, check=True)
    shutil.rmtree(member.data)
    output.rename(member.data)
    member.kind = kind
    return member.start()


def test_the_rules_of_a_past_release_do_not_return_with_an_export():
    """An export has no cluster version."""
    with Cluster(("etcd35", "apus", "apus")) as cluster:
        former, exported, leader = cluster.members
        wait_for_version(leader, "3.5")
        swap(former, "apus")
        for member in cluster.members:
            wait_for_version(member, "3.7")
        cluster.move_leader(leader)
        restart_on_export(exported, "apus").wait_ready()
        expect_forbidden_put_nowhere(leader, cluster.members, cluster)


def test_apus_on_an_export_does_not_follow_an_etcd_that_is_kept_out():
    with Cluster(("apus",) * 5) as cluster:
        kept_out, exported, leader, *_ = cluster.members
        for member in cluster.members:
            wait_for_version(member, "3.7")
        cluster.move_leader(leader)
        restart_on_export(kept_out, "etcd35")
        leader.wait_log("older than the cluster version")
        restart_on_export(exported, "apus").wait_ready()
        expect_forbidden_put_nowhere(leader, cluster.members[1:], cluster)
        # Without the version, it would admit that etcd as soon as it leads.
        wait_for_version(exported, "3.7")


def test_apus_that_is_elected_on_an_export_keeps_the_version_of_its_peer():
    with Cluster() as cluster:
        kept_out, exported, original = cluster.members
        for member in cluster.members:
            wait_for_version(member, "3.7")
        cluster.move_leader(exported)
        for member in kept_out, original:
            member.stop()
            member.flags.extend(["--election-timeout=50000", "--initial-election-tick-advance=false"])
        restart_on_export(kept_out, "etcd35")
        exported.stop()
        original.start().wait_log("older than the cluster version")
        restart_on_export(exported, "apus").wait_ready()
        original.wait_ready()
        expect_forbidden_put_nowhere(exported, [exported, original], cluster)
        wait_for_version(exported, "3.7")
        assert kept_out.running and "elected leader" not in kept_out.log_since_start()


def test_a_swapped_member_follows_the_same_rules_while_a_founder_is_missing():
    """The snapshot that etcd leaves behind does not say which release the others follow."""
    cluster = Cluster(("apus", "etcd35", "apus"), flags=["--snapshot-count=5"])
    founders = cluster.members[:2]
    try:
        for member in founders:
            member.start()
        for member in founders:
            member.wait_ready()
        for _ in range(12):
            cluster.ctl("put", "k", "v", endpoints=[founders[0].endpoint], check=True)

        def records():
            return sum(path.read_bytes().count(b"oldestRelease") for path in founders[0].data.rglob("*.wal"))

        founders[1].stop()
        before = records()
        founders[1].kind = "apus"
        founders[1].start().wait_ready()
        until(lambda: records() > before, 20)
        expect_forbidden_put_nowhere(founders[1], founders, cluster)
    finally:
        cluster.__exit__()


@pytest.mark.parametrize("etcd", ETCDS)
@pytest.mark.parametrize("others_restart", [False, True])
def test_a_member_that_returns_from_etcd_follows_the_same_rules(etcd, others_restart):
    """etcd keeps the rule that its store had when it started. Up to 3.5, it checks no permission during an alarm."""
    api = protos.load()
    cluster = compatible(("apus",) * 3)
    swapped, _, plain = cluster.members
    plain.environment["ETCD_COMPATIBLE_WITH"] = "off"
    with cluster:
        wait_until_open(swapped, "3.5")
        swapped.stop()
        swap(swapped, etcd)
        # No page shows the rule. Members record it within a second of a new connection.
        time.sleep(2)
        # After etcd's next snapshot, a takeover does not find the new rule in the WAL.
        for _ in range(50):
            rpc(swapped, "KV.Put", api.rpc.PutRequest(key=b"k"))
        restarted = cluster.members if others_restart else [swapped]
        for member in restarted:
            member.stop()
        swapped.kind = "apus"
        for member in restarted:
            member.start()
        for member in restarted:
            member.wait_ready(60)
        time.sleep(2)
        for command in ("user add root:pw", "user grant-role root root", "user add nobody:pw", "auth enable"):
            cluster.ctl(*command.split(), endpoints=[plain.endpoint], check=True)
        rpc(plain, "Maintenance.Alarm", api.rpc.AlarmRequest(action="ACTIVATE", alarm="NOSPACE"), "pw")
        denied = cluster.ctl("--user=nobody:pw", "del", "k", endpoints=[plain.endpoint])
        assert "permission denied" in denied.stderr
        for member in cluster.members:
            assert rpc(member, "KV.Range", api.rpc.RangeRequest(key=b"k"), "pw").count == 1, member.name


def test_a_member_restarts_at_version_3_0_while_a_founder_hangs():
    cluster = Cluster()
    absent, *founders = cluster.members
    try:
        for member in founders:
            member.start()
        for member in founders:
            member.wait_ready()
            member.wait_log("set cluster version")
        founders[0].stop()
        with socket.create_server(("127.0.0.1", absent.peer_port)):
            founders[0].start().wait_ready()
            cluster.ctl("put", "k", "v", endpoints=[founders[0].endpoint], check=True)
    finally:
        cluster.__exit__()


def test_a_silent_founder_does_not_keep_the_others_from_serving():
    cluster = Cluster()
    silent, *founders = cluster.members
    try:
        with socket.create_server(("127.0.0.1", silent.peer_port)):
            for member in founders:
                member.start()
            for member in founders:
                member.wait_ready()
        silent.start().wait_ready()
        wait_for_version(silent, "3.7")
    finally:
        cluster.__exit__()
