"""A plan is a sequence of procedures, written as `found:how=grown force:member=2,others=running restart`.

`member` counts from 1, in the order in which the current members joined.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import get_args, get_type_hints

from .deployment import Deployment
from .procedures import NEED_THREE, RECOVERIES, found

PROCEDURES: dict[str, Callable[..., None]] = {"found": found} | {each.__name__: each for each in RECOVERIES}

# Each of these ends well on etcd.
NAMED = {
    "kubeadm-reset-and-join": "found:how=grown leave",
    "kubespray-lost-quorum": "found restore_one:age=fresh,role=voter",
    "k3s-cluster-reset": "found:how=grown reset:member=2,address=new",
    "k3s-restore": "found:how=grown reset:source=backup",
    "talos-recover-and-replace": "found:how=grown restore_one:role=voter replace:role=voter",
    "openshift-restore": "found restore_one:token=new,others=running",
    "openshift-quorum-restore": "found force:others=running",
    "gardener-restore": "found restore_and_replay",
    "kops-restore": "found rebuild",
    "pacemaker-forces-twice": "found:size=2 force force",
    "first-member-returns-empty": "found:how=grown lose_disk",
    "rollback-after-a-restore": "found:way_back=open,snapshots=often restore_one swap:how=power-cut",
    "rehearsal": "found rehearse",
    "rehearsal-of-a-forced-member": "found force rehearse:original=stopped",
}


def variants(name: str, size: int = 3) -> dict[str, tuple[str, ...]]:
    """Returns the options of a procedure, each with its possible values."""
    hints = get_type_hints(PROCEDURES[name])
    members = {"member": tuple(str(number + 1) for number in range(size))} if "member" in hints else {}
    return members | {option: get_args(hint) for option, hint in hints.items() if get_args(hint)}


@dataclass
class Step:
    name: str
    options: dict[str, str]

    def __str__(self) -> str:
        return f"{self.name}:{','.join(map('='.join, self.options.items()))}".rstrip(":")

    def run(self, site: Deployment) -> None:
        options = dict(self.options)
        members = [] if self.name == "found" else [site.members[int(options.pop("member", "1")) - 1]]
        PROCEDURES[self.name](site, *members, **options)
        site.verify()


def recoveries(size: int) -> list[str]:
    return [each.__name__ for each in RECOVERIES if size >= 3 or each not in NEED_THREE]


def parse(plan: str) -> list[Step]:
    steps: list[Step] = []
    size = 3
    for word in plan.split() or [""]:
        name, _, settings = word.partition(":")
        allowed = recoveries(size) if steps else ["found"]
        if name not in allowed:
            raise ValueError(f"step {len(steps) + 1} is {name!r}, but must be one of: {', '.join(allowed)}")
        options = dict(each.partition("=")[::2] for each in settings.split(",") if each)
        for option, value in options.items():
            if value not in variants(name, size).get(option, ()):
                raise ValueError(f"{name} has no variant {option}={value}; see --list")
        size = int(options.get("size", size))
        steps.append(Step(name, options))
    return steps


def draw(seed: int, length: int = 3) -> str:
    """Returns the seed's plan, which founds a cluster and then runs `length` procedures."""
    rng = random.Random(seed)
    size = rng.choice([3, 3, 3, 2])

    def step(name: str) -> Step:
        options = {option: rng.choice(values) for option, values in variants(name, size).items()}
        # The first member is the founder or the last survivor, so it carries what earlier steps left behind.
        if "member" in options and rng.random() < 0.4:
            options["member"] = "1"
        return Step(name, options)

    first = step("found")
    # The strict check delays each membership change by up to 5 s, so few plans have it.
    first.options |= {"size": str(size), "strict": "yes" if rng.random() < 0.1 else "no"}
    names = recoveries(size)
    chosen = rng.choices(names, weights=[len(variants(name)) for name in names], k=length)
    return " ".join(map(str, [first, *map(step, chosen)]))
