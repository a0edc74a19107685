"""Decides which parts run side by side."""

import math
from collections.abc import Iterable
from dataclasses import dataclass

# The weight of a part that judges time, or that uses every core.
ALONE = math.inf
# Each part takes one of the ten blocks of kit.ports, and some tests start a process that takes another.
MOST_AT_ONCE = 8


@dataclass(frozen=True)
class Part:
    name: str
    command: str
    # An estimate for two cores.
    minutes: float
    # The cores that it needs.
    weight: float = 1
    # The names of the builds that must succeed first.
    needs: tuple[str, ...] = ()
    # Something that only one part can use at a time.
    lock: str = ""

    @property
    def is_build(self) -> bool:
        return self.name.startswith("build.")

    @property
    def minutes_max(self) -> float:
        """After this long, it counts as hung."""
        return 2 * self.minutes + 60


class Schedule:
    """Starts the parts in their order. A later one goes ahead if an earlier one cannot start yet."""

    def __init__(self, parts: Iterable[Part], cores: int) -> None:
        self.waiting, self.cores = list(parts), cores
        self.running: list[Part] = []
        self.passed: set[str] = set()

    def start_next(self, minutes_left: float = math.inf) -> Part | None:
        part = next((part for part in self.waiting if part.minutes <= minutes_left and self.can_start(part)), None)
        if part:
            self.waiting.remove(part)
            self.running.append(part)
        return part

    def finish(self, part: Part, has_passed: bool) -> None:
        self.running.remove(part)
        if has_passed:
            self.passed.add(part.name)

    def can_start(self, part: Part) -> bool:
        load = sum(min(each.weight, self.cores) for each in (part, *self.running))
        is_locked = part.lock and any(each.lock == part.lock for each in self.running)
        return self.passed.issuperset(part.needs) and load <= self.cores and len(self.running) < MOST_AT_ONCE and not is_locked


def expected_minutes(parts: Iterable[Part], cores: int) -> float:
    """Plays the schedule through with the estimates."""
    schedule, now = Schedule(parts, cores), 0.0
    ends: dict[Part, float] = {}
    while True:
        while part := schedule.start_next():
            ends[part] = now + part.minutes
        if not ends:
            return now
        first = min(ends, key=lambda each: ends[each])
        now = ends.pop(first)
        schedule.finish(first, has_passed=True)
