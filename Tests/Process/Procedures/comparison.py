"""Runs a plan on one kind of server, and compares the outcomes on etcd and on Apus."""

import os
import re
from collections.abc import Callable
from dataclasses import dataclass, field

from kit import Crashed, Member
from kit.contest import EXCEPTION, Contest

from . import exception
from .deployment import TIMEOUT, Deployment, Failure, WrongData
from .plans import Step, parse

BOTH, ONLY_ETCD, ONLY_APUS, NEITHER = "both", "only etcd", "only Apus", "neither"
VERDICTS = BOTH, ONLY_ETCD, ONLY_APUS, NEITHER, EXCEPTION
# Log lines that every restart and every busy machine causes.
ROUTINE = re.compile('"level":"info"|took too long|request stats|simple token|lost TCP|peer became|peer has closed|prober')


@dataclass
class Outcome:
    completed_steps: int
    failure: str = ""
    lost: set[str] = field(default_factory=set)
    logs: str = ""
    has_wrong_data: bool = False
    meets_exception: bool = False

    def __str__(self) -> str:
        return f"{self.failure} ({len(self.lost)} keys lost)" if self.failure else "ends well"


def last_lines(member: Member) -> str:
    lines = member.log_text().splitlines()
    notable = [line for line in lines if not ROUTINE.search(line)][-2:] or lines[-1:]
    return "".join(f"    {member.log.stem}: {line[:600]}\n" for line in notable)


def run(plan: str, kind: str, timeout: float = TIMEOUT) -> Outcome:
    steps = parse(plan)
    with Deployment(kind, timeout) as site:
        for number, step in enumerate(steps):
            try:
                step.run(site)
            except Failure as failure:
                return examine(site, number, step, failure)
    return Outcome(len(steps))


def examine(site: Deployment, number: int, step: Step, failure: Failure) -> Outcome:
    logs = "".join(map(last_lines, site.supervised))
    if os.environ.get("APUS_KEEP"):
        logs += f"    data and logs: {site.folder}\n"
    try:
        meets_exception = exception.is_met(site, step)
    except WrongData as error:
        meets_exception, failure = False, error
    return Outcome(number, f"step {number + 1}, {step.name}: {failure}", site.lost_keys(), logs,
                   isinstance(failure, WrongData), meets_exception)


def verdict(etcd: Outcome, apus: Outcome) -> str:
    """If both fail, the one that got further counts. In the same step, Apus must lose no key that etcd keeps."""
    if etcd.completed_steps != apus.completed_steps:
        return ONLY_ETCD if etcd.completed_steps > apus.completed_steps else ONLY_APUS
    if apus.lost - etcd.lost:
        return ONLY_ETCD
    return NEITHER if apus.failure else BOTH


def judge(plan: str, run: Callable[[str], Outcome], reference: str = "etcd35") -> tuple[str, str]:
    """Returns the verdict and its report. Some plans are races, such as a restore under the IDs of a running cluster,
    so the server that fails in more rounds loses. A crash, a lost key or wrong data gets no further round."""
    def failures(etcd: Outcome, apus: Outcome) -> list[list[str]]:
        return [[] if verdict(etcd, apus) in (BOTH, winner) else [plan] for winner in (ONLY_ETCD, ONLY_APUS)]

    def wrong(etcd: Outcome, apus: Outcome) -> list[str]:
        def is_worse_than(other: Outcome) -> bool:
            return bool(apus.lost - other.lost) or (apus.has_wrong_data and not other.has_wrong_data)

        # Some plans can destroy data on any server. Only etcd gets further runs to show that.
        return [plan] if is_worse_than(etcd) and all(is_worse_than(run(reference)) for _ in range(2)) else []

    try:
        contest = Contest(run, failures, wrong, reference)
    except Crashed as error:
        return ONLY_ETCD, f"  scripts/test procedures --full '{plan}'\n  {error}\n"
    if not contest.etcd and not contest.apus:
        return BOTH, ""
    failed = [(etcd, apus) for etcd, apus in contest.outcomes if apus.failure]
    if failed and all(apus.meets_exception and not apus.lost and not apus.has_wrong_data for _, apus in failed):
        return EXCEPTION, f"  {exception.STATEMENT}\n  {contest.score(plan)}\n{report(plan, *failed[0])}"
    result = ONLY_ETCD if contest.lost else ONLY_APUS if contest.etcd[plan] > contest.apus[plan] else NEITHER
    example = max(contest.outcomes, key=lambda pair: verdict(*pair) == result)
    return result, f"  {contest.score(plan)}\n{report(plan, *example)}"


def report(plan: str, etcd: Outcome, apus: Outcome) -> str:
    return f"  scripts/test procedures --full '{plan}'\n  etcd: {etcd}\n  Apus: {apus}\n{apus.logs}"
