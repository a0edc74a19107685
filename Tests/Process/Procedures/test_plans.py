"""What ends well on etcd ends well on Apus. To save time, etcd runs here only if Apus fails."""

import pytest

from .comparison import ONLY_ETCD, judge, report, run
from .plans import NAMED, draw


@pytest.mark.parametrize("name", NAMED)
def test_named_plan(name):
    plan = NAMED[name]
    apus = run(plan, "apus")
    assert not apus.failure, report(plan, run(plan, "etcd35"), apus)


@pytest.mark.parametrize("seed", [1, 2, 9])
def test_random_plan(seed):
    plan = draw(seed)
    if (apus := run(plan, "apus")).failure:
        first = {"apus": apus}  # This failure counts as the first round.
        result, text = judge(plan, lambda kind: first.pop(kind, None) or run(plan, kind))
        assert result != ONLY_ETCD, text
