"""Waits for a condition, so that no test depends on a fixed time."""

import contextlib
import time


class TimedOut(AssertionError):
    """A condition did not become true in time."""


def until(condition, timeout=15, what="condition", despite=(), interval=0.05, details=None):
    """Returns the first true result of `condition`. Errors of the kinds in `despite` count as false.
    After the timeout, it fails with a message that includes the result of calling `details`."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            if found := condition():
                return found
        except despite:
            if time.monotonic() > deadline:
                raise
        if time.monotonic() > deadline:
            raise TimedOut(f"no {what} within {timeout} s" + (f":\n{details()}" if details else ""))
        time.sleep(interval)


def poll(condition, timeout, despite=(), interval=0.05):
    """Like `until`, but returns None after the timeout."""
    with contextlib.suppress(TimedOut, despite):
        return until(condition, timeout, despite=despite, interval=interval)
    return None
