"""The suite's own checks can fail."""

import pytest

from .comparison import BOTH, NEITHER, ONLY_APUS, ONLY_ETCD, Outcome, judge, verdict
from .deployment import Deployment, Failure
from .plans import PROCEDURES, draw, parse, variants


def test_verdicts():
    well, late, early, lossy = Outcome(3), Outcome(2, "down"), Outcome(1, "down"), Outcome(2, "wrong", {"key"})
    assert verdict(well, well) == BOTH
    assert verdict(well, late) == verdict(late, early) == verdict(late, lossy) == ONLY_ETCD
    assert verdict(late, well) == verdict(early, late) == ONLY_APUS
    assert verdict(lossy, late) == verdict(lossy, lossy) == NEITHER


@pytest.mark.parametrize(("etcd", "apus", "expected"), [
    (".", ".", BOTH), ("x", ".", ONLY_APUS), ("..", "xx", ONLY_ETCD), ("x..", "xxx", ONLY_ETCD), (".x.", "xxx", ONLY_ETCD),
    ("...", "x..", ONLY_ETCD), ("..x", "x..", NEITHER), ("xxx", "xxx", NEITHER)])
def test_both_servers_are_repeated_and_their_failures_counted(etcd, apus, expected):
    rounds = {"etcd35": list(etcd), "apus": list(apus)}
    assert judge("plan", lambda kind: Outcome(2, "down") if rounds[kind].pop(0) == "x" else Outcome(3))[0] == expected
    assert not any(rounds.values())


@pytest.mark.parametrize("apus", [Outcome(2, "down", {"key"}), Outcome(2, "wrong", has_wrong_data=True)])
def test_a_wrong_result_gets_no_second_round(apus):
    rounds = {"etcd35": [Outcome(2, "down")] * 3, "apus": [apus]}
    assert judge("plan", lambda kind: rounds[kind].pop())[0] == ONLY_ETCD


def test_three_hundred_seeds_reach_every_variant():
    steps = [step for seed in range(1, 301) for step in parse(draw(seed))]
    assert {(step.name, *option) for step in steps for option in step.options.items()} == {
        (name, option, value) for name in PROCEDURES for option, values in variants(name).items() for value in values}


@pytest.mark.parametrize("plan", ["", "force", "found force:others=gone", "found:size=2 move"])
def test_a_mistyped_plan_is_refused(plan):
    with pytest.raises(ValueError):
        parse(plan)


def test_an_exited_member_is_restarted_and_lost_data_is_noticed():
    with Deployment("apus") as site:
        site.members = [member := site.host("m1")]
        site.boot(member)
        site.verify()
        member.kill()
        site.verify()
        site.crash(member)
        assert site.lost_keys() == set()

        written = set(site.data)
        site.wipe(member)
        site.boot(member)
        with pytest.raises(Failure, match="2 of 3 keys are missing"):
            site.verify()
        assert site.lost_keys() == written
