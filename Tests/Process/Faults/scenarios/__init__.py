"""What goes wrong, one injection at a time. `ALL` has every scenario by name."""

from . import clients, clocks, disks, healing, learners, links, membership, mixed, points, power, processes, users  # noqa: F401  each registers its scenarios
from .base import ALL, Context, Scenario

__all__ = ["ALL", "Context", "Scenario"]
