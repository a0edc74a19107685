"""What the tests of clusters with both etcd and Apus members share."""

import json

import grpc
import kit


def expect_agreement(cluster):
    put = json.loads(cluster.ctl("put", "agree", "1", "-w", "json", check=True).stdout)
    for member in cluster.members:
        cluster.ctl("get", "agree", endpoints=[member.endpoint], check=True)
    rows = json.loads(cluster.ctl("endpoint", "hashkv", "--rev", str(put["header"]["revision"]), "-w", "json",
                                  check=True).stdout)
    assert len({(row["HashKV"]["hash"], row["HashKV"].get("compact_revision")) for row in rows}) == 1, rows
    lists = {cluster.ctl("member", "list", endpoints=[m.endpoint], check=True).stdout for m in cluster.members}
    assert len(lists) == 1, lists


def lead_by(cluster, kind):
    """Gives leadership to a member of this kind."""
    def attempt():
        leader = cluster.leader()
        if leader.kind == kind:
            return leader
        target = next(m for m in cluster.members if m.kind == kind)
        cluster.ctl("move-leader", "{:x}".format(target.status()["header"]["member_id"]), endpoints=[leader.endpoint])
        return None

    return kit.until(attempt, 60, f"leader of kind {kind}", interval=0.1)


def until(attempt, seconds=10):
    return kit.until(attempt, seconds, despite=(grpc.RpcError, OSError))
