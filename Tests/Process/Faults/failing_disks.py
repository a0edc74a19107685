"""What the tests of disk errors share."""

import errno

from kit import until


def name(code):
    return errno.errorcode[code] if isinstance(code, int) else None


def takes_writes(cluster):
    """As an operator would: takes the alarms back, then writes."""
    def works():
        cluster.ctl("alarm", "disarm")
        return cluster.ctl("put", "after", "1").returncode == 0
    return until(works, 10)
