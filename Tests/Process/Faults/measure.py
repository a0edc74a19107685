"""Two figures of operation: how long writes stop when a leader is killed, and what a slow follower costs."""

import statistics
import time

from kit import Writer, poll

from .injectors import FaultCluster

ELECTION = 1.0  # seconds; the members' default
KILLS = 20
# A call that is with a dead leader is lost; its client asks again soon.
PATIENCE = 0.25


def failover(kills=KILLS):
    """Seconds from each kill -9 of the leader to the next write acknowledged by the survivors."""
    times = []
    with FaultCluster(3) as cluster:
        for _ in range(kills):
            leader = cluster.leader_now(20)
            writers = [Writer(cluster, [m.endpoint], PATIENCE) for m in cluster.members * 2 if m is not leader]
            for each in writers:
                each.start()
            time.sleep(0.5)
            killed = time.monotonic()
            leader.kill()
            deadline = killed + 10
            # An answer that was on its way when the leader died says nothing of its successor.
            def first():
                return min((done for w in writers for done, _ in w.times[-5:] if done > killed + 0.02), default=None)

            times.append((poll(first, deadline - time.monotonic(), interval=0.001) or deadline) - killed)
            for each in writers:
                each.stop()
            leader.start()
            leader.wait_ready()
            time.sleep(0.3)
    return times


def percentile(values, part):
    return sorted(values)[min(len(values) - 1, int(len(values) * part))]


def load(cluster, members, seconds, count=8):
    writers = [Writer(cluster, [members[n % len(members)].endpoint], PATIENCE) for n in range(count)]
    for each in writers:
        each.start()
    time.sleep(seconds)
    for each in writers:
        each.stop()
    return [took for each in writers for _, took in each.times[len(each.times) // 20:]]


def slow_follower(seconds=6, rounds=3):
    """p50 and p99 of puts at the leader: all well, one follower at 200 ms per sync, one paused."""
    found = {"all well": [], "one follower needs 200 ms per sync": [], "one follower paused": []}
    with FaultCluster(3, shimmed=True) as cluster:
        for _ in range(rounds):
            leader = cluster.leader_now(20)
            follower = next(m for m in cluster.members if m is not leader)
            load(cluster, [leader], 1)
            found["all well"] += load(cluster, [leader], seconds)
            follower.disk(("sync", "/member/", "delay", 200, -1))
            time.sleep(0.3)
            found["one follower needs 200 ms per sync"] += load(cluster, [leader], seconds)
            follower.disk()
            time.sleep(1.5)
            follower.pause()
            found["one follower paused"] += load(cluster, [leader], seconds)
            follower.resume()
            time.sleep(2)
    return found


def main():
    times = failover()
    median = statistics.median(times)
    print(f"failover over {len(times)} kills of the leader: median {median:.3f} s, {min(times):.3f} to "
          f"{max(times):.3f} s; the goal is {1.5 * ELECTION:.1f} s")
    print("  " + " ".join(f"{each:.2f}" for each in sorted(times)))
    found = slow_follower()
    normal = percentile(found["all well"], 0.99)
    bad = median > 1.5 * ELECTION
    for name, times in found.items():
        p99 = percentile(times, 0.99)
        bad |= p99 > 2 * normal
        print(f"{name}: {len(times)} puts, p50 {1000 * statistics.median(times):.2f} ms, p99 {1000 * p99:.2f} ms "
              f"({p99 / normal:.2f} of normal), longest {1000 * max(times):.0f} ms")
    return bad
