"""What clients ask for, and leave unread, stays within --memory-budget."""

import base64
import contextlib
import json
import socket
import urllib.error
import urllib.request

import pytest
from kit import Cluster, open_channel, until
from kit.http2 import Connection, SlowCall
from kit.load import fill, memory_mib

BUDGET = 64 << 20
KEYS = 20_000
LIST = {"key": "YmVuY2gv", "range_end": "YmVuY2gw"}


@pytest.fixture
def cluster():
    with Cluster(("apus",), flags=[f"--memory-budget={BUDGET}"]) as running:
        fill(running.endpoints[0], KEYS, size=1000)
        yield running


def post(member, path, body):
    request = urllib.request.Request(f"{member.client_url}/v3/kv/{path}", json.dumps(body).encode())
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


def responses_held(member):
    return member.metric('apus_memory_budget_used_bytes{use="responses"}')


def test_long_ranges_in_json_are_streamed(cluster, api):
    (member,) = cluster.members
    body = json.dumps(LIST).encode()
    before = memory_mib(cluster, "RssAnon")
    with contextlib.ExitStack() as stack:
        for _ in range(10):
            client = stack.enter_context(socket.create_connection(("127.0.0.1", member.client_port), timeout=60))
            client.sendall(b"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
            assert client.recv(15) == b"HTTP/1.1 200 OK"
        whole, page = post(member, "range", LIST), post(member, "range", LIST | {"limit": 5000})
        assert memory_mib(cluster, "RssAnon") - before < 130, "the unread responses have 280 MB"
    with open_channel(member.endpoint, options=[("grpc.max_receive_message_length", -1)]) as channel:
        expected = api.grpc.KVStub(channel).Range(api.rpc.RangeRequest(key=b"bench/", range_end=b"bench0"), timeout=60)
    assert [(base64.b64decode(row["key"]), base64.b64decode(row["value"])) for row in whole["kvs"]] == [(row.key, row.value) for row in expected.kvs]
    assert (whole["count"], whole["header"]["revision"], "more" in whole) == (str(KEYS), str(expected.header.revision), False)
    assert (page["kvs"], page["count"], page["more"]) == (whole["kvs"][:5000], str(KEYS), True)
    until(lambda: responses_held(member) == 0, 30)


def test_a_response_that_cannot_fit_is_refused(cluster):
    with pytest.raises(urllib.error.HTTPError) as refusal:
        post(cluster.members[0], "range", LIST | {"sort_order": "DESCEND"})
    assert refusal.value.code == 429 and "--memory-budget" in json.load(refusal.value)["message"]


def test_clients_that_do_not_read_make_room_for_those_that_do(cluster, api):
    (member,) = cluster.members
    value = base64.b64encode(b"v" * 1_000_000).decode()
    post(member, "put", {"key": "bGFyZ2U=", "value": value})
    before = memory_mib(cluster, "RssAnon")
    requests = [api.rpc.RangeRequest(key=b"large").SerializeToString()] * 1000
    with contextlib.closing(Connection(member.endpoint)) as greedy:
        greedy.send_all(b"/etcdserverpb.KV/Range", requests)
        until(lambda: responses_held(member) >= BUDGET / 3 or member.metric("apus_stalled_client_disconnects_total"), 30)
        assert cluster.ctl("put", "small", "v", check=True).stdout == "OK\n"
        assert post(member, "range", {"key": "bGFyZ2U="})["kvs"][0]["value"] == value
        assert memory_mib(cluster, "RssAnon") - before < 200, "the responses have 1,000 MB"
        until(lambda: member.metric("apus_stalled_client_disconnects_total") == 1, 60)
    until(lambda: responses_held(member) == 0, 30)


def test_each_of_a_crowd_gets_the_beginning_of_its_list(cluster, api):
    (member,) = cluster.members
    request = api.rpc.RangeRequest(key=b"bench/", range_end=b"bench0", limit=2000).SerializeToString()
    with contextlib.ExitStack() as stack:
        for _ in range(60):
            stack.enter_context(contextlib.closing(SlowCall(member.endpoint, b"/etcdserverpb.KV/Range", request)))
        assert len(post(member, "range", LIST | {"limit": 2000})["kvs"]) == 2000
        assert member.metric("apus_stalled_client_disconnects_total") == 0


def test_a_client_that_reads_gets_more_than_the_budget(cluster, api):
    (member,) = cluster.members
    cluster.ctl("put", "large", stdin="v" * 1_000_000, check=True)
    with open_channel(member.endpoint) as channel:
        calls = [api.grpc.KVStub(channel).Range.future(api.rpc.RangeRequest(key=b"large"), timeout=120) for _ in range(200)]
        assert [len(call.result().kvs[0].value) for call in calls] == [1_000_000] * 200
    assert member.metric("apus_stalled_client_disconnects_total") == 0


def test_large_json_requests_are_answered_like_small_ones(cluster):
    (member,) = cluster.members
    with pytest.raises(urllib.error.HTTPError) as refusal:
        post(member, "put", {"key": "aw==", "value": "?" * 100_000})
    assert refusal.value.code == 400
    until(lambda: member.metric('apus_memory_budget_used_bytes{use="incoming"}') == 0, 30)


def test_an_applied_write_in_json_does_not_look_refused(cluster):
    (member,) = cluster.members
    with pytest.raises(urllib.error.HTTPError) as failure:
        post(member, "txn", {"success": [{"request_put": {"key": "YQ=="}}, {"request_range": LIST}]})
    assert b"the transaction has run" in failure.value.read()
    assert post(member, "range", {"key": "YQ=="})["count"] == "1"
    assert len(post(member, "deleterange", LIST | {"prev_kv": True})["prev_kvs"]) == KEYS
