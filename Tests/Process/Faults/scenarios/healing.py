"""Lost disks and flipped bits in a cluster that looks after itself. Nobody gives it a command."""

import http.client
import os
import re
import shutil
import time

import grpc
from kit import until

from .. import wal
from .base import SMALL_LOG, scenario
from .power import cut

SELF_HEALING = ("--membership=auto", "--scrub-interval=1s", "--hash-check-interval=1s", "--repair-attempts=1000000")
ALARM = re.compile(r".*(is damaged|found damage|data differs|data of other members differs|gives up its ID).*")
UNHEALTHY = "apus_(?:store_damaged|wal_damaged|repair_blocked|hash_mismatch)"
HEALING_SECONDS = 120


def require_no_false_alarm(ctx):
    """No member has reported damage since the last one was healed."""
    for member in ctx.members:
        if found := ALARM.search(member.log_text(), ctx.explained.get(member, 0)):
            ctx.problems.append(f"{member.name} reports damage that nobody has caused: {found[0]}")
    explain(ctx)


def explain(ctx):
    ctx.explained = {member: len(member.log_text()) for member in ctx.members}


def is_healthy(ctx, member, since):
    """It is a voter among all others, and has scrubbed its data from beginning to end without a finding."""
    log = member.log_text()[since:]
    # The first scrub may have begun before the fault, and the second reports its finding only after this line.
    _, restart, latest = log.rpartition("starting an etcd server")
    if latest.count("finished scrubbing") < (2 if restart else 3):
        return False
    try:
        listed = ctx.calls(member).cluster.MemberList(ctx.api.rpc.MemberListRequest(linearizable=True), timeout=2)
        voters = {each.name for each in listed.members if not each.isLearner}
        return voters == {each.name for each in ctx.members} and member.metric(UNHEALTHY) == 0
    except (grpc.RpcError, OSError, http.client.HTTPException):
        return False


def wait_until_healed(ctx, member, since, what):
    """Returns how it was healed. A process that exits is started again, as a supervisor would."""
    exits = 0

    def is_healed():
        nonlocal exits
        if is_healthy(ctx, member, since):
            return True
        if not member.running and not member.stopped_on_purpose:
            exits += 1
            member.start()
        assert exits <= 3, f"{member.name} keeps exiting after {what}: {member.log_text()[-2000:]}"
        return False

    until(is_healed, HEALING_SECONDS, f"healing of {member.name} after {what}", interval=0.2,
          details=lambda: member.log_text()[-2000:])
    ctx.cluster.learn_ids()
    explain(ctx)
    log = member.log_text()[since:]
    outcome = ("rejoined" if "joining a running cluster" in log else
               "store repaired" if "repaired the store" in log else "no repair needed")
    return outcome + (" after an exit" if exits else "")


def while_stopped(member, change):
    """Changes the files of a killed member as the disk itself would, and starts it again."""
    member.kill()
    result = change()
    if member.disk_image:
        member.disk_image.arm()
    member.start()
    return result


def files(member):
    """The member's files by their kind, without the damaged ones that it has set aside."""
    kinds = {}
    for path in sorted(member.data.glob("member/**/*")):
        if path.is_file() and path.parent.name != "damaged" and path.suffix != ".broken":
            kinds.setdefault(path.suffix if path.suffix in (".lmdb", ".wal", ".packed", ".segment") else "other",
                             []).append(path)
    return kinds


def flip(file, at, bit):
    os.pwrite(file, bytes([os.pread(file, 1, at)[0] ^ 1 << bit]), at)


def flip_at_random(ctx, member, is_running):
    """Returns the open file, the offset, the bit, and a description."""
    while True:
        kinds = files(member)
        path = ctx.random.choice(kinds[ctx.random.choice(sorted(kinds))])
        # LMDB's lock file is shared memory while the member runs: it never comes from the disk.
        if is_running and path.name.endswith("-lock"):
            continue
        try:
            file = os.open(path, os.O_RDWR)
        except FileNotFoundError:
            continue
        # Most of a WAL segment is preallocated.
        if size := len(os.pread(file, os.fstat(file).st_size, 0).rstrip(b"\0")):
            at, bit = ctx.random.randrange(size), ctx.random.randrange(8)
            flip(file, at, bit)
            return file, at, bit, f"bit {bit} at {at} of {size} flipped in {path.name} of {member.name}"
        os.close(file)


@scenario(heals=True, flags=SMALL_LOG)
def bit_rot(ctx):
    """a bit flips in any file of a member, running or not: it serves no wrong value, and heals itself"""
    ctx.wait(0.2, 0.7)
    require_no_false_alarm(ctx)
    member = ctx.any()
    since = len(member.log_text())
    # The journal of a powered disk knows only the member's own writes.
    if member.running and not member.disk_image and ctx.random.random() < 0.5:
        file, at, bit, what = flip_at_random(ctx, member, is_running=True)
        # Choosing the bit can take longer than a scrub.
        since = len(member.log_text())
    else:
        file, at, bit, what = while_stopped(member, lambda: flip_at_random(ctx, member, is_running=False))
    ctx.fault(what)
    try:
        ctx.counts[wait_until_healed(ctx, member, since, what)] += 1
        # The member no longer needs its older segments, but the checker reads them all.
        old = wal.segments(member.data / "member" / "wal")[:-1]
        if any(os.path.samestat(os.fstat(file), each.stat()) for each in old):
            flip(file, at, bit)
    finally:
        os.close(file)
    if member.disk_image:
        # A process that replaces itself may tear a record of the journal.
        while_stopped(member, lambda: None)
        ctx.ready(member)


@scenario(heals=True, flags=SMALL_LOG)
def lost_disk(ctx):
    """a member's data is gone, and it is started with the same flags: it returns as a voter"""
    ctx.wait(0.2, 0.7)
    require_no_false_alarm(ctx)
    member = ctx.any()
    since = len(member.log_text())
    while_stopped(member, lambda: shutil.rmtree(member.data))
    ctx.fault(what := f"the disk of {member.name} is lost")
    ctx.counts[wait_until_healed(ctx, member, since, what)] += 1


# With an export, the member would need no repair.
@scenario(heals=True, powered=True, flags=(*SMALL_LOG, "--compatible-with=off"))
def repair_power_cut(ctx):
    """the power is cut while a member repairs its store: it is healed all the same, under its own ID"""
    ctx.wait(0.2, 0.7)
    require_no_false_alarm(ctx)
    member = ctx.any()
    since = len(member.log_text())
    while_stopped(member, lambda: member.store_tree.write_bytes(bytes(8192)))
    ctx.fault(what := f"the store of {member.name} is overwritten")
    member.wait_log("repairing the store", HEALING_SECONDS)
    time.sleep(ctx.random.expovariate(20))
    ctx.counts["cut after the repair" if "repaired the store" in member.log_since_start() else "cut within it"] += 1
    cut(ctx, [member])
    if wait_until_healed(ctx, member, since, what).startswith("rejoined"):
        ctx.problems.append(f"{member.name} has lost its ID: {member.log_text()[since:][-2000:]}")
