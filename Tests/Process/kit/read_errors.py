"""Storage whose reads fail for a while, although no byte is damaged."""

import contextlib
import os

from . import shims


def allow_read_errors(cluster):
    """Call it before the cluster starts. Returns the library that the members preload."""
    library = shims.build("failing_reads", cluster.folder, "-O2", "-U_FORTIFY_SOURCE", "-pthread")
    for member in cluster.members:
        member.environment |= {"LD_PRELOAD": str(library), "FAULT_RULES": str(cluster.folder / f"{member.name}.rules")}
    return library


@contextlib.contextmanager
def failing_reads(members, part="/member/"):
    """Meanwhile the members cannot read the files that have `part` in their path. Memory maps follow a moment later."""
    with contextlib.ExitStack() as switches:
        for member in members:
            switch = member.environment["FAULT_RULES"] + ".reads"
            os.symlink(part, switch)
            switches.callback(os.unlink, switch)
        yield
