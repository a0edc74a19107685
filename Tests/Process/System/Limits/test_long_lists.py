"""A long list is made as fast as its client takes it."""

import base64
import contextlib
import hashlib
import json
import subprocess
import urllib.request

import grpc
import pytest
from kit import Cluster, open_channel
from kit.http2 import SlowCall
from kit.load import fill, memory_mib, settle

KEYS = 20_000


@pytest.fixture
def cluster():
    with Cluster(("apus",)) as cluster:
        fill(cluster.endpoints[0], KEYS, size=1000)
        yield cluster


def everything(api, **more):
    return api.rpc.RangeRequest(key=b"bench/", range_end=b"bench0", **more)


def stub(api, cluster):
    return api.grpc.KVStub(open_channel(cluster.endpoints[0], options=[("grpc.max_receive_message_length", -1)]))


def slow_list(api, cluster):
    return contextlib.closing(SlowCall(cluster.endpoints[0], b"/etcdserverpb.KV/Range", everything(api).SerializeToString()))


def digest(message):
    return hashlib.sha256(message if isinstance(message, bytes) else message.SerializeToString()).hexdigest()


def test_clients_that_do_not_read_cost_little_memory(api, cluster):
    settle(cluster, cluster.endpoints[0])
    expected = stub(api, cluster).Range(everything(api), timeout=20)
    before = memory_mib(cluster, "RssAnon")
    with contextlib.ExitStack() as stack:
        calls = [stack.enter_context(slow_list(api, cluster)) for _ in range(30)]
        assert {call.announced for call in calls} == {expected.ByteSize()}
        # Others are served meanwhile, also with as much.
        assert len(stub(api, cluster).Range(everything(api), timeout=20).kvs) == KEYS
        assert memory_mib(cluster, "RssAnon") - before < 80, "the answers have 600 MB"
        assert digest(calls[0].answer()) == digest(expected)


def test_an_answer_that_has_begun_outlasts_compaction_and_defragmentation(api, cluster):
    kv = stub(api, cluster)
    expected = kv.Range(everything(api), timeout=20)
    with slow_list(api, cluster) as call:
        cluster.ctl("defrag", check=True)
        revision = kv.DeleteRange(api.rpc.DeleteRangeRequest(key=b"bench/", range_end=b"bench0"), timeout=20).header.revision
        kv.Compact(api.rpc.CompactionRequest(revision=revision, physical=True), timeout=20)
        cluster.ctl("defrag", check=True)
        assert cluster.members[0].status()["dbSize"] < 2 << 20, "tombstones at most"
        assert digest(call.answer()) == digest(expected)


def test_lengths_are_known_after_a_restart(api, cluster):
    """They come from the index, which is built of records whose values lie apart. A lease stands behind the value."""
    cluster.ctl("put", "bench/zz", "v" * 5000, "--lease", cluster.ctl("lease", "grant", "600", check=True).stdout.split()[1], check=True)
    expected = stub(api, cluster).Range(everything(api), timeout=20)
    cluster.members[0].stop()
    cluster.members[0].start().wait_ready()
    assert stub(api, cluster).Range(everything(api), timeout=20).kvs == expected.kvs


def test_the_same_as_an_answer_that_is_made_at_once(api, cluster):
    """Which is what a client gets that wants it compressed."""
    kv = stub(api, cluster)
    earlier = cluster.members[0].status()["header"]["revision"] * 3 // 4
    for more in ({}, {"limit": 5000}, {"keys_only": True}, {"revision": earlier}, {"revision": earlier, "limit": 2000}):
        request = everything(api, **more)
        paced = kv.Range(request, timeout=20)
        assert paced.ByteSize() > 512 << 10, more
        assert digest(paced) == digest(kv.Range(request, timeout=20, compression=grpc.Compression.Gzip)), more


def test_a_client_with_a_limit_hears_of_the_length_and_goes_on(api, cluster):
    kv = api.grpc.KVStub(open_channel(cluster.endpoints[0]))
    with pytest.raises(grpc.RpcError) as refused:
        kv.Range(everything(api), timeout=20)
    assert refused.value.code() == grpc.StatusCode.RESOURCE_EXHAUSTED
    assert len(kv.Range(everything(api, limit=3000), timeout=20).kvs) == 3000
    assert len(cluster.ctl("get", "--prefix", "bench/", "-w", "fields", check=True).stdout.split('"Key"')) == KEYS + 1


def test_a_sorted_list_takes_no_time_for_the_square_of_its_keys(api):
    """That would be many minutes."""
    with Cluster(("apus",)) as cluster:
        fill(cluster.endpoints[0], 300_000, size=1)
        rows = stub(api, cluster).Range(everything(api, sort_order="DESCEND", sort_target="MOD"), timeout=60).kvs
        revisions = [row.mod_revision for row in rows]
        assert len(rows) == 300_000 and revisions == sorted(revisions, reverse=True)


def test_compressed_and_in_json_it_is_the_same(api, cluster):
    kv = stub(api, cluster)
    expected = kv.Range(everything(api), timeout=20)
    assert digest(kv.Range(everything(api), timeout=60, compression=grpc.Compression.Gzip)) == digest(expected)
    parts = kv.RangeStream(everything(api), timeout=60, compression=grpc.Compression.Gzip)
    assert [row for part in parts for row in part.range_response.kvs] == list(expected.kvs)
    url, body = f"{cluster.members[0].client_url}/v3/kv/range", json.dumps({"key": "YmVuY2gv", "range_end": "YmVuY2gw"})
    with urllib.request.urlopen(url, body.encode(), timeout=60) as page:
        text = page.read()
    assert [base64.b64decode(row["value"]) for row in json.loads(text)["kvs"]] == [row.value for row in expected.kvs]
    by_http2 = subprocess.run(["curl", "-sS", "--max-time", "60", "--http2-prior-knowledge", "-d", body, url], capture_output=True, check=True)
    assert digest(by_http2.stdout) == digest(text)


def test_streams_in_json_over_http2_go_on_to_their_end(api):
    """Of messages that are written on another thread, and each too short for the connection to tell when it has left."""
    with Cluster(("apus",)) as cluster:
        kv, url = stub(api, cluster), f"{cluster.members[0].client_url}/v3"
        curl = ["curl", "-sSN", "--max-time", "30", "--http2-prior-knowledge", "-d"]
        with subprocess.Popen([*curl, '{"create_request": {"key": "aw=="}}', f"{url}/watch"], stdout=subprocess.PIPE) as watch:
            assert json.loads(watch.stdout.readline())["result"]["created"]
            for call in [kv.Put.future(api.rpc.PutRequest(key=b"k", value=b"v" * 17_000), timeout=30) for _ in range(300)]:
                call.result()
            count = 0
            while count < 300:
                count += len(json.loads(watch.stdout.readline())["result"]["events"])
            watch.terminate()
        lines = subprocess.run([*curl, "{}", f"{url}/maintenance/snapshot"], capture_output=True, check=True).stdout.splitlines()
        *file, checksum = (base64.b64decode(json.loads(line)["result"]["blob"]) for line in lines)
        assert hashlib.sha256(b"".join(file)).digest() == checksum
