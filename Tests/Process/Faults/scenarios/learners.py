"""Clients at a serving learner."""

import grpc
from kit.client import Client

from .base import SMALL_LOG, scenario
from .links import hold, pairs
from .processes import kill


def isolating(ctx, ours):
    others = [m for m in ctx.members if m not in ours]
    return pairs(ours, others) + pairs(others, ours)


def cut_off(ctx, learner):
    """A watch that requires a leader must fail."""
    client = Client(ctx.api, learner.endpoint)
    with client.channel:
        responses = client.watch_with_leader(b"never written", timeout=30)
        ctx.fault(f"cut off the learner {learner.name}")
        ctx.cluster.links({pair: {"hold": True} for pair in isolating(ctx, [learner])})
        try:
            list(responses)
        except grpc.RpcError as error:
            ctx.counts["watches that failed"] += 1
            if "no leader" not in error.details():
                ctx.problems.append(f"the watch at a learner that is cut off ends with: {error.details()}")
        else:
            ctx.problems.append("the watch at a learner that is cut off ends without an error")
    ctx.cluster.links(None, ctx.random.random() < 0.5)


@scenario(proxied=True, flags=SMALL_LOG, has_learner=True)
def serving_learner(ctx):
    """a learner with clients is cut off, alone and with the leader; it and the leader are killed"""
    learner = ctx.cluster.learner
    if not ctx.cluster.ctl("--command-timeout=30s", "get", "any", endpoints=[learner.endpoint], timeout=40).returncode:
        cut_off(ctx, learner)
    else:
        ctx.problems.append("the learner does not serve although nothing is broken")
    ctx.wait(2, 4)
    # If the learner counted for a quorum, these two would go on serving stale reads.
    hold(ctx, "partition", isolating(ctx, [ctx.leader(), learner]), 2, 4)
    kill(ctx, ctx.leader())
    kill(ctx, learner)
    ctx.wait(2, 4)
