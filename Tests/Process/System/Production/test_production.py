"""One cluster with the production configuration goes through the runbooks, one after the other."""

import json
import os
import random
import time

import pytest
from kit import example_hosts

from .building import ADDITIONS, FOUNDINGS, found
from .checks import check
from .ledger import Ledger
from .runbooks import RUNBOOKS
from .site import Site

SEED = int(os.environ.get("APUS_SEED", "1"))
# Beside a second site, it restores a snapshot, repairs members, and replaces them.
SHORT_SEED = 183


def plan(seed, founding=None, additions=None):
    choice = random.Random(seed)
    additions = additions or [addition for addition in ADDITIONS if choice.random() < 0.5]
    possible = [runbook for runbook, needed in RUNBOOKS.items() if needed in (None, *additions)]
    return founding or choice.choice(FOUNDINGS), additions, choice.sample(possible, len(possible))


def follow(folder, seed, founding, additions, runbooks):
    if not example_hosts.available():
        pytest.skip("namespaces need root")
    print(f"seed {seed}: {founding}, {additions}, {[runbook.__name__ for runbook in runbooks]}")
    choice, began = random.Random(seed), time.monotonic()
    with example_hosts.Hosts(folder) as hosts:
        site = Site(hosts, additions)
        found(site, founding)
        check(site)
        for runbook in runbooks:
            choice.shuffle(site.voters)
            site.connect()
            print(f"=== {runbook.__name__} after {time.monotonic() - began:.0f} s: {site.voters}, {site.learners}")
            runbook(site)
            check(site)


@pytest.mark.long
def test_a_short_life(tmp_path):
    founding, additions, runbooks = plan(SHORT_SEED)
    follow(tmp_path, SHORT_SEED, founding, additions, runbooks[:3])


@pytest.mark.extended
@pytest.mark.parametrize("seed, founding", list(enumerate(FOUNDINGS, SEED)))
def test_every_runbook_with_every_addition(tmp_path, seed, founding):
    follow(tmp_path, seed, *plan(seed, founding, ADDITIONS))


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(SEED, SEED + 3))
def test_every_runbook_with_some_additions(tmp_path, seed):
    follow(tmp_path, seed, *plan(seed))


@pytest.mark.parametrize("lines, stored, fault", [
    ([("put", "a", 2)], set(), "lost"),
    ([("put", "a", 2)], {("a", 2)}, "missing"),
    ([("event", "a", 2)] * 2, {("a", 2)}, "repeated"),
    ([("event", "a", 6)], {("a", 6)}, "are back"),
    ([("compacted", 1, 2_000_000_000)], set(), "compacted"),
])
def test_the_ledger_finds(tmp_path, lines, stored, fault):
    ledger = Ledger(tmp_path / "ledger")
    ledger.file.write_text("".join(f"{json.dumps(line)}\n" for line in lines))
    ledger.restored(5)
    with pytest.raises(AssertionError, match=fault):
        ledger.check(stored, 9)
