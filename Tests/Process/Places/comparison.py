"""Runs both servers in a place, and reports which clients pay for using Apus."""

import asyncio
import contextlib
import multiprocessing
import os
import shutil
import tempfile
import threading
import time
import traceback
from pathlib import Path

from kit import Cluster, Crashed, folder_in_memory
from kit.contest import EXCEPTION, Contest

from . import exception
from .site import Site
from .verdict import NOISE_MAX, noise, payers

PASSED, FAILED, NOT_JUDGED, NOT_RUN = "passed", "failed", "not judged", "not run"
VERDICTS = PASSED, FAILED, NOT_JUDGED, NOT_RUN, EXCEPTION
# Each run has its own process, so that the clients of one do not wait for the interpreter lock of another.
PROCESSES = multiprocessing.get_context("forkserver")
PROCESSES.set_forkserver_preload([__name__])


class NotRun(Exception):
    """The place could not be set up, or the suite has a bug."""


def visit(place, cluster, barrier, results):
    def rendezvous():
        with contextlib.suppress(threading.BrokenBarrierError):  # The other run reports its own error.
            barrier.wait(120)

    try:
        results.send(asyncio.run(Site(place, cluster).run(rendezvous)))
    except Exception as error:
        barrier.abort()
        results.send(error if isinstance(error, Crashed) else NotRun(f"{cluster.members[0].kind}: {traceback.format_exc(-3)}"))


def run(place, kind, barrier, logs):
    """Returns the records of the clients, and appends the members' logs to files in `logs`."""
    # The ports are chosen here, because only a few processes can own a block of them.
    cluster = Cluster([kind] * len(place.hosts))
    with contextlib.ExitStack() as stack:
        stack.push(cluster)
        # In memory, a sync takes the time that was drawn, whatever else the machine writes.
        data = stack.enter_context(tempfile.TemporaryDirectory(prefix="apus-test-", dir=folder_in_memory()))
        for member in cluster.members:
            member.data, member.log = Path(data, member.name), logs / f"{kind}-{member.name}.log"
        receiver, sender = map(stack.enter_context, PROCESSES.Pipe(duplex=False))
        process = PROCESSES.Process(target=visit, args=(place, cluster, barrier, sender))
        process.start()
        stack.callback(process.join)
        sender.close()
        try:
            result = receiver.recv()
        except EOFError:
            result = NotRun(f"{kind}: the process of the clients has died\n")
    if isinstance(result, Exception):
        raise result
    return result


def judge(run, reference="etcd35", rounds=3):
    """A client must pay in most rounds. A round in which it pays for using etcd cancels one of them."""
    return Contest(run, lambda etcd, apus: (payers(etcd, apus), payers(apus, etcd)) if noise(etcd, apus) <= NOISE_MAX else ((), ()),
                   lambda _, apus: [name for name, record in apus.items() if record.is_wronged], reference, rounds, rounds // 2 + 1)


def verdict_of(contest):
    if contest.lost:
        return FAILED
    return NOT_JUDGED if any(noise(*pair) > NOISE_MAX for pair in contest.outcomes) else PASSED


def report(contest, is_verbose):
    text = ""
    for name in contest.outcomes[0][0]:
        if is_verbose or contest.apus[name] or name in contest.lost:
            text += f"  {name} {'PAYS' if name in contest.lost else 'passes'}: {contest.score(name)}\n"
            for etcd, apus in contest.outcomes:
                if is_verbose or name in payers(apus, etcd) or name in contest.lost:
                    text += f"    etcd: {etcd.get(name)}\n    Apus: {apus.get(name)}\n"
    if excused := [name for name in contest.outcomes[0][0] if all(etcd[name].failures for etcd, _ in contest.outcomes)]:
        text += f"  not judged, because etcd fails them: {', '.join(excused)}\n"
    if most := max(noise(*pair) for pair in contest.outcomes):
        text += f"  busy machine: it can add {most * 1000:.0f} ms to a p90, and up to {NOISE_MAX * 1000:.0f} ms are allowed for\n"
    return text


def compare(name, place, reference="etcd35", rounds=3, is_verbose=False):
    """Returns the verdict and the text to print."""
    began, barrier = time.monotonic(), PROCESSES.Barrier(2)
    logs = Path(tempfile.mkdtemp(prefix="apus-place-"))
    try:
        contest = judge(lambda kind: run(place, kind, barrier, logs), reference, rounds)
        verdict, text = verdict_of(contest), report(contest, is_verbose)
        if verdict == FAILED and exception.is_met(place, contest):
            verdict = EXCEPTION
    except Crashed as error:
        verdict, text = FAILED, str(error)
    except NotRun as error:
        verdict, text = NOT_RUN, str(error)
    if verdict in (FAILED, NOT_RUN, EXCEPTION) or os.environ.get("APUS_KEEP"):
        text += f"  logs: {logs}\n"
    else:
        shutil.rmtree(logs)
    statement = f"  {exception.STATEMENT}\n" if verdict == EXCEPTION else ""
    return verdict, f"{name}: {verdict} ({time.monotonic() - began:.0f} s)\n{statement}{place}{text}"
