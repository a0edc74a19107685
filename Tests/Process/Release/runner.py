"""Runs a schedule until it ends or is interrupted."""

import contextlib
import signal
import time
from collections.abc import Iterator
from pathlib import Path

from kit import poll

from .job import Job
from .results import FAILED, Results
from .schedule import Schedule

# For an interrupted test to remove its mounts and packet filters.
GRACE_SECONDS = 15
# On a hosted runner, the output is all that remains of a failure.
LINES_OF_A_FAILURE = 100


@contextlib.contextmanager
def noting_interrupts() -> Iterator[list[int]]:
    """Collects the signals, because an exception could come between the start of a process and its registration."""
    received: list[int] = []
    is_under_nohup = signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
    numbers = [signal.SIGINT, signal.SIGTERM] + ([] if is_under_nohup else [signal.SIGHUP])
    handlers = {number: signal.signal(number, lambda number, _: received.append(number)) for number in numbers}
    try:
        yield received
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


def run(schedule: Schedule, root: Path, results: Results, minutes: float) -> bool:
    """Returns False after an interrupt."""
    began = time.monotonic()
    jobs: list[Job] = []
    with noting_interrupts() as interrupts:
        try:
            while not interrupts:
                while part := schedule.start_next(minutes_left=minutes - (time.monotonic() - began) / 60):
                    print(f"=== {part.name}: {part.command}", flush=True)
                    jobs.append(Job(part, root, results))
                if not jobs:
                    return True
                time.sleep(0.1)
                if job := next((job for job in jobs if job.has_ended() or job.is_overdue()), None):
                    jobs.remove(job)
                    end([job], schedule)
                    if results.present_sources() != results.sources:
                        print("the sources have changed, so no further part can pass")
                        break
            return False
        finally:
            end(jobs, schedule)


def end(jobs: list[Job], schedule: Schedule) -> None:
    """Stops the jobs that still run, and records the results of all."""
    stopped = [job for job in jobs if not job.has_ended()]
    for job in stopped:
        job.send(signal.SIGINT)
    poll(lambda: all(job.has_ended() for job in stopped), GRACE_SECONDS)
    # Printing comes last, because it fails if the interrupt has also ended the reader of the output.
    for job, result in [(job, job.finish(was_stopped=job in stopped)) for job in jobs]:
        schedule.finish(job.part, result.has_passed)
        lines = job.output.read_text(errors="replace").splitlines()[-LINES_OF_A_FAILURE:] if result.outcome == FAILED else []
        print(f"--- {job.part.name}: {result}", *lines, sep="\n    ", flush=True)
