"""Many things at once."""

import threading

from .base import SMALL_LOG, scenario
from .clocks import clock_rate, starved, wall_clock
from .disks import interrupted_write, short_write, slow_disk, stalled_disk, store_error, sync_error, write_error
from .healing import SELF_HEALING, bit_rot, lost_disk
from .links import bridge, flapping, one_way, partition, resets, slow_links
from .power import power_cut, power_cut_all
from .processes import (
    defragment,
    kill_all,
    kill_follower,
    kill_leader,
    lagging,
    leases,
    move_leader,
    pause_follower,
    pause_leader,
    restart_storm,
    rolling,
)

MIXED = [kill_leader, kill_follower, kill_all, pause_leader, pause_follower, restart_storm, rolling, move_leader,
         defragment, lagging, leases]
MIXED_LINKS = [partition, one_way, bridge, flapping, slow_links, resets]


@scenario(proxied=True, flags=SMALL_LOG, compacts=True)
def mixed(ctx):
    """processes and links fail, often two things at once, with compaction and short logs"""
    if ctx.random.random() < 0.5:
        link = ctx.random.choice(MIXED_LINKS)
        work = threading.Thread(target=link, args=(ctx,))
        work.start()
        ctx.wait(0.2, 1)
        ctx.random.choice(MIXED)(ctx)
        work.join()
    else:
        ctx.random.choice(MIXED + MIXED_LINKS)(ctx)


EVERYTHING = [*MIXED, power_cut, power_cut, power_cut_all, sync_error, write_error, store_error, short_write,
              interrupted_write, slow_disk, stalled_disk, wall_clock, clock_rate, starved]


@scenario(proxied=True, powered=True, clocked=True, clock_error=0.1,
          flags=SMALL_LOG, compacts=True, heals=True)
def everything(ctx):
    """the same, and disks fail or are lost, bits flip, power is cut and clocks are wrong; for long runs"""
    work = None
    if ctx.random.random() < 0.4:
        work = threading.Thread(target=ctx.random.choice(MIXED_LINKS), args=(ctx,))
        work.start()
        ctx.wait(0.2, 1)
    heals = set(SELF_HEALING) <= set(ctx.cluster.flags)
    chosen = ctx.random.choice(EVERYTHING + ([bit_rot, bit_rot, lost_disk] if heals else []))
    ctx.counts[chosen.__name__.replace("_", "-")] += 1
    chosen(ctx)
    if work:
        work.join()
