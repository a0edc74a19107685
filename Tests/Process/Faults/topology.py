"""Finds the leader of a cluster, and breaks the links of a member."""

import contextlib

from kit import open_channel, protos, until

API = protos.load()
DEADLINE = 10


def channel(members, policy="round_robin"):
    options = [("grpc.lb_policy_name", policy),
               ("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 100)]
    return open_channel("ipv4:" + ",".join(each.endpoint for each in members), options)


def status(member):
    with channel([member]) as connection:
        return API.grpc.MaintenanceStub(connection).Status(API.rpc.StatusRequest(), timeout=DEADLINE)


def roles(members):
    leader = until(lambda: next((each for each in members if (seen := status(each)).leader == seen.header.member_id), None))
    return leader, [each for each in members if each is not leader]


@contextlib.contextmanager
def links(cluster, member, others, rule):
    cluster.links({pair: {rule: True} for other in others for pair in ((member.name, other.name), (other.name, member.name))})
    yield
    cluster.links(None, reset_on_heal=True)
