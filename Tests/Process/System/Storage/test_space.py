"""Running out of space and getting it back, as an operator types it; beside a real etcd."""

import json
import random
import time

import pytest
from kit import Cluster, open_channel, until
from kit.load import field, memory_mib

QUOTA = 16 << 20
FLAGS = [f"--quota-backend-bytes={QUOTA}"]
MEBIBYTE = "v" * (1 << 20)
FULL = "etcdserver: mvcc: database space exceeded"


@pytest.fixture(params=["apus", "etcd35"])
def cluster(request):
    with Cluster((request.param,) * 3, flags=FLAGS) as cluster:
        cluster.leader()
        yield cluster


def put(cluster, key="key", value=MEBIBYTE, **options):
    return cluster.ctl("put", key, stdin=value, **options)


def fill(cluster, **options):
    """Puts until the space is used up. Returns how many puts went through."""
    for count in range(40):
        done = put(cluster, **options)
        if done.returncode != 0:
            assert FULL in done.stderr, done.stderr
            return count
    raise AssertionError("the quota was never reached")


def statuses(cluster):
    rows = json.loads(cluster.ctl("endpoint", "status", "-w", "json", check=True).stdout)
    return {row["Endpoint"]: row["Status"] for row in rows}


def revision(cluster):
    return max(status["header"]["revision"] for status in statuses(cluster).values())


def alarms(cluster, version="3.5"):
    lines = cluster.ctl("alarm", "list", version=version, check=True).stdout.split("\n")
    return sorted(line.strip() for line in lines if line.strip())


def settle(cluster):
    """Waits until all members have applied the same entry."""
    until(lambda: len({status["raftAppliedIndex"] for status in statuses(cluster).values()}) == 1, 10, "agreement")


def make_room(cluster, version="3.5"):
    """Compact, defragment every member, disarm."""
    done = cluster.ctl("compact", str(revision(cluster)), version=version, check=True)
    assert done.stdout.startswith("compacted revision")
    for endpoint in cluster.endpoints:
        done = cluster.ctl("defrag", endpoints=[endpoint], version=version, check=True)
        assert done.stdout == f"Finished defragmenting etcd member[{endpoint}]\n"
    cluster.ctl("alarm", "disarm", version=version, check=True)


@pytest.mark.parametrize("version", ["3.4", "3.5"])
def test_an_operator_makes_room(cluster, version):
    count = fill(cluster, version=version)
    # 256 bytes for each put and pages that are not full leave room for no sixteenth value.
    assert 8 <= count <= 15
    table = cluster.ctl("endpoint", "status", "-w", "table", version=version, check=True).stdout
    rows = [line for line in table.split("\n") if "127.0.0.1" in line]
    assert len(rows) == 3
    for row in rows:
        assert " MB " in row, table
    assert table.count("NOSPACE") >= 3
    named = alarms(cluster, version)
    assert named and all("alarm:NOSPACE" in line for line in named)
    members = {str(status["header"]["member_id"]) for status in statuses(cluster).values()}
    assert all(line.split()[0].removeprefix("memberID:") in members for line in named)

    # Reads and deletes go on, puts of any size do not.
    got = cluster.ctl("get", "key", "--print-value-only", version=version, check=True)
    assert got.stdout == MEBIBYTE + "\n"
    assert FULL in put(cluster, "other", "small", version=version).stderr
    assert FULL in cluster.ctl("lease", "grant", "60", version=version).stderr
    assert FULL in cluster.ctl("txn", stdin="\nput a b\n\n\n", version=version).stderr
    if cluster.members[0].kind == "apus":  # etcd 3.5.1 refuses even what costs nothing.
        assert cluster.ctl("txn", stdin="\nget key\n\n\n", version=version).returncode == 0
    assert cluster.ctl("del", "key", version=version, check=True).stdout == "1\n"

    before = statuses(cluster)
    make_room(cluster, version)
    settle(cluster)
    for endpoint, status in statuses(cluster).items():
        assert status["dbSize"] < 1 << 20, (status, before[endpoint])
        assert status["dbSizeInUse"] <= status["dbSize"]
        assert before[endpoint]["dbSize"] > 8 << 20
    assert alarms(cluster, version) == []
    assert put(cluster, version=version).stdout == "OK\n"
    assert cluster.ctl("endpoint", "health", version=version).returncode == 0


def test_the_alarm_outlives_a_restart(cluster):
    fill(cluster)
    settle(cluster)
    named = alarms(cluster)
    for member in cluster.members:
        member.stop()
    for member in cluster.members:
        member.start()
    for member in cluster.members:
        member.wait_ready()
    cluster.leader()
    assert alarms(cluster) == named
    assert FULL in put(cluster, "other", "small").stderr
    settle(cluster)
    # Without room the alarm is back with the next put.
    cluster.ctl("alarm", "disarm", check=True)
    assert alarms(cluster) == []
    # etcd sometimes lets one more put through here.
    attempts = 1 if cluster.members[0].kind == "apus" else 5
    assert any(FULL in put(cluster).stderr for _ in range(attempts))
    assert alarms(cluster) != []
    make_room(cluster)
    assert put(cluster).returncode == 0


@pytest.mark.parametrize("through", ["leader", "follower"])
def test_the_quota_is_hit_through_any_member(cluster, through):
    member = cluster.leader() if through == "leader" else cluster.followers()[0]
    fill(cluster, endpoints=[member.endpoint])
    raised = alarms(cluster)
    if member.kind == "apus":
        member_id = member.status()["header"]["member_id"]
        assert f"memberID:{member_id} alarm:NOSPACE" in raised
    else:  # In etcd a member that applies the last write may be faster than the one that took it.
        assert raised and all(line.endswith(" alarm:NOSPACE") for line in raised)
    for other in cluster.members:
        assert FULL in put(cluster, "k", "v", endpoints=[other.endpoint]).stderr


@pytest.mark.parametrize("kind", ["lease", "txn"])
def test_the_quota_is_hit_by_other_writes(kind):
    with Cluster(("apus",) * 3, flags=FLAGS) as cluster:
        cluster.leader()
        value = MEBIBYTE[:-4096]
        if kind == "txn":
            for _ in range(40):
                done = cluster.ctl("txn", stdin=f"\nput key {value}\n\n\n")
                if done.returncode != 0:
                    break
        else:
            # Ever smaller puts fill the store almost to its quota.
            size = 1 << 20
            while size > 16:
                if put(cluster, value="v" * size).returncode != 0:
                    cluster.ctl("alarm", "disarm", check=True)
                    size //= 2
            # The committed store grows by whole pages, and over a hundred leases may fit into those that are left.
            for _ in range(1000):
                done = cluster.ctl("lease", "grant", "600")
                if FULL in done.stderr:
                    break
        assert FULL in done.stderr
        assert alarms(cluster) != []


def test_no_quota():
    with Cluster(("apus",), flags=["--quota-backend-bytes=-1"]) as cluster:
        for _ in range(20):
            assert put(cluster).returncode == 0
        assert alarms(cluster) == []


def test_space_comes_back_at_once(cluster):
    """Size right after the defragmentation, without waiting for background work."""
    for _ in range(6):
        assert put(cluster).returncode == 0
    endpoint = cluster.endpoints[0]
    cluster.ctl("compact", str(revision(cluster)), endpoints=[endpoint], check=True)
    cluster.ctl("defrag", endpoints=[endpoint], check=True)
    size = statuses(cluster)[endpoint]["dbSize"]
    assert size < 2 << 20


HEALING = [*FLAGS, "--space-policy=auto"]


def test_a_value_that_changes_for_ever_never_fills_the_store():
    """`while [ 1 ]; do dd if=/dev/urandom bs=1024 count=1024 | etcdctl put key || break; done`, a hundred times."""
    with Cluster(flags=HEALING) as cluster:
        leader, sizes = cluster.leader(), []
        for _ in range(100):
            done = put(cluster, value=random.randbytes(1 << 19).hex())
            assert done.returncode == 0, done.stderr
            sizes.append(max(status["dbSize"] for status in statuses(cluster).values()))
        assert alarms(cluster) == []
        # What is written while a compaction is at work comes on top.
        assert max(sizes) < 3 * QUOTA, sizes
        assert leader.metric("apus_space_compactions_total") > 3
        assert "starting auto space compaction" in leader.log_text()
        # As much history stays as fits.
        assert cluster.ctl("get", "key", f"--rev={revision(cluster) - 1}").returncode == 0


def test_too_much_live_data_raises_the_alarm_and_deletes_clear_it():
    with Cluster(flags=HEALING) as cluster:
        cluster.leader()
        count = next(index for index in range(150) if put(cluster, f"key{index:03}").returncode != 0)
        assert count >= 13
        assert alarms(cluster) != []
        assert FULL in put(cluster, "other", "small").stderr
        cluster.ctl("del", "key", "--prefix", check=True)
        until(lambda: not alarms(cluster), 20, "end of the alarm", interval=0.2)
        assert put(cluster).returncode == 0
        assert any("space is available again" in member.log_text() for member in cluster.members)


def test_members_of_etcd_stay_consistent_with_those_that_make_room():
    with Cluster(("apus", "apus", "etcd35")) as cluster:
        cluster.leader()
        for member in cluster.members[:2]:
            member.stop()
            member.flags = HEALING
            member.start().wait_ready()
        if cluster.leader().kind != "apus":  # etcd does not compact by itself.
            cluster.ctl("move-leader", f"{cluster.members[0].status()['header']['member_id']:x}", check=True)
        leader = cluster.leader()
        assert leader.kind == "apus"
        for index in range(200):
            assert put(cluster, f"key{index % 3}", "v" * 300_000, endpoints=[leader.endpoint]).returncode == 0
        assert leader.log_text().count("starting auto space compaction") > 1

        def hashes_at_one_compaction():
            """A hash depends on the compacted revision, and the leader may compact once more while the members are asked."""
            cluster.ctl("put", "small", "v", check=True)
            settle(cluster)
            at = revision(cluster)
            found = [json.loads(cluster.ctl("endpoint", "hashkv", f"--rev={at}", "-w", "json", endpoints=[member.endpoint], check=True).stdout)[0]["HashKV"]
                     for member in cluster.members]
            return len({each["compact_revision"] for each in found}) == 1 and {each["hash"] for each in found}

        assert len(until(hashes_at_one_compaction, 60, despite=AssertionError)) == 1


def test_memory_of_a_peak_is_given_back():
    """Clients that ask for everything at once and go away leave nothing behind."""
    with Cluster(("apus",)) as cluster:
        cluster.leader()
        options = [("grpc.max_receive_message_length", -1)]
        with open_channel(cluster.endpoints[0], options=options) as channel:
            put_one = channel.unary_unary("/etcdserverpb.KV/Put")
            for index in range(500):
                put_one(field(1, b"key%03d" % index) + field(2, random.randbytes(100_000)))
        time.sleep(2)
        before = memory_mib(cluster, "RssAnon")
        channels = [open_channel(cluster.endpoints[0], options=options) for _ in range(8)]
        calls = [channel.unary_unary("/etcdserverpb.KV/Range").future(field(1, b"k") + field(2, b"l")) for channel in channels]
        assert all(len(call.result(60)) > 50_000_000 for call in calls)
        for channel in channels:
            channel.close()
        # A calm second is rare on a busy machine.
        until(lambda: memory_mib(cluster, "RssAnon") <= before + 40, 60, f"return to about {before} MiB", interval=0.5,
              details=lambda: memory_mib(cluster, "RssAnon"))
