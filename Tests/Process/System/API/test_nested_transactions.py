"""Deeply nested transactions through the JSON gateway, compared with etcd."""

import json
import urllib.error
import urllib.request

from kit import Cluster

PUT = '{"request_put":{"key":"aw==","value":"dg=="}}'
# A range with a revision makes a member wrap the transaction for older members.
RANGE = '{"request_range":{"key":"aw==","revision":"1"}}'


def post(member, levels, first=""):
    """The status and text of the response to a put inside this many transactions."""
    body = '{"success":[' + first + '{"request_txn":{"success":[' * (levels - 1) + PUT + "]}}" * (levels - 1) + "]}"
    try:
        with urllib.request.urlopen(f"{member.client_url}/v3/kv/txn", body.encode(), timeout=30) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def test_the_gateway_applies_what_etcd_applies():
    with Cluster(("apus", "etcd35")) as cluster:
        for member in cluster.members:
            for levels, first in ((128, ""), (127, RANGE + ",")):
                status, text = post(member, levels, first)
                assert (status, text.count("response_txn"), text.count("response_put")) == (200, levels - 1, 1), text[:200]
            for levels in (129, 256, 300):
                status, text = post(member, levels)
                assert status == 400 and "too many operations in txn request" in json.loads(text)["message"]
