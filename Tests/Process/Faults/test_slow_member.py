"""One member is slow or full, and the others are a healthy quorum."""

import contextlib
import json
import subprocess
import threading
import time

import pytest
from kit import APUSCTL, poll, until
from kit.diagnosis import doctor

from .calls import Calls
from .injectors import ENOSPC, FaultCluster

SLOW_WAL = ("sync", "/wal/", "delay", 600, -1)
HANDOVER = "handing over the leadership to a healthier member"


@contextlib.contextmanager
def led_by_first(flags=()):
    """A cluster whose first member is preferred and leads, and calls at each member."""
    cluster = FaultCluster(3, flags, shimmed=True)
    cluster.members[0].flags = ["--leader-priority=2"]
    with cluster, contextlib.ExitStack() as stack:
        cluster.ctl("move-leader", f"{cluster.members[0].status(5).header.member_id:x}", check=True)
        yield cluster, *(Calls(member, stack) for member in cluster.members)


def write_until(calls, condition):
    until(lambda: calls.put() and condition(), 60, interval=0.05)


@contextlib.contextmanager
def starved(member):
    """The member gets the CPU for 50 ms in every 350."""
    done = threading.Event()

    def starve():
        while not done.wait(0.05):
            member.pause()
            done.wait(0.3)
            member.resume()

    thread = threading.Thread(target=starve)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def test_a_member_serves_while_its_wal_hangs_and_then_survives_a_crash():
    with led_by_first(["--backend-batch-interval=100ms"]) as (cluster, leader, slow, _):
        slow.member.disk(("write", ".wal", "delay", 600_000, -1))
        slow.grant(1)
        revisions = [slow.put(lease=1) for _ in range(50)] + [leader.put(lease=1)]
        assert slow.kv.Range(slow.rpc.RangeRequest(key=b"k"), timeout=10).kvs[0].mod_revision == revisions[-1]
        assert slow.renew(1) == 600 and slow.member.disk_hits() == 1
        # In the end, a script must not take it for healthy.
        until(lambda: cluster.ctl("--command-timeout=1s", "endpoint", "health", endpoints=[slow.member.endpoint]).returncode, 30, interval=1)
        until(lambda: slow.member.metric("apus_disk_hung"), 60)
        assert f"a disk of {slow.member.name} hangs" in str(doctor(cluster, "--keys=false")[1]["reserve"]["findings"])
        cluster.ctl("snapshot", "save", str(cluster.folder / "backup"), endpoints=[slow.member.endpoint], check=True)
        for member in cluster.members:
            member.kill()
        slow.member.disk()
        cluster.start()
        assert slow.revision() == revisions[-1]


def test_a_starved_leader_hands_over_without_renewing_abandoned_leases():
    with led_by_first() as (cluster, slow, other, _):
        other.grant(1)
        granted_at = time.monotonic()
        until(lambda: other.look_up(1).TTL < 598)
        with starved(slow.member):
            write_until(other, lambda: cluster.leader_now() in cluster.members[1:])
        assert HANDOVER in slow.member.log_text()
        assert time.monotonic() - granted_at + other.look_up(1).TTL < 604
        assert other.renew(1) == 600
        assert not poll(lambda: cluster.leader_now() is slow.member, 3), "its priority does not bring the leadership back"


def test_a_slow_disk_is_reported_and_does_not_undo_move_leader():
    with FaultCluster(3, shimmed=True) as cluster, contextlib.ExitStack() as stack:
        slow, other = (Calls(member, stack) for member in cluster.followers())
        slow.member.disk(SLOW_WAL)

        def reserve():
            doctor = subprocess.run([APUSCTL, "--endpoints", other.member.endpoint, "doctor", "-w", "json"], capture_output=True, timeout=60, check=False)
            checks = json.loads(doctor.stdout)["checks"]
            return next(str(check["findings"]) for check in checks if check["check"] == "reserve")

        write_until(other, lambda: 'apus_member_slow{cause="disk"} 1' in slow.member.metrics())
        finding = until(lambda: f"{slow.member.name} waits" in (found := reserve()) and found, 30)
        assert "its disk" in finding and "no reserve left" in finding
        # The member that is to lead finishes its syncs first, so that the transfer cannot time out.
        slow.member.disk()
        until(lambda: not cluster.ctl("move-leader", f"{slow.member.status(5).header.member_id:x}").returncode, 30)
        slow.member.disk(SLOW_WAL)
        assert not poll(lambda: other.put() and cluster.leader_now() is not slow.member, 3)


def test_a_starved_leader_stays_if_the_flag_says_so():
    with led_by_first(["--leader-handover=false"]) as (cluster, slow, other, _):
        with starved(slow.member):
            write_until(other, lambda: "much slower than the others" in slow.member.log_text())
            assert not poll(lambda: "handing over" in slow.member.log_text(), 1.5)
        assert cluster.leader_now() is slow.member


@pytest.mark.parametrize("path", ["store.lmdb", ".wal"])
def test_a_leader_with_a_full_disk_hands_over_and_raises_no_alarm(path):
    with led_by_first() as (cluster, full, other, _):
        full.member.disk(("write", path, "errno", ENOSPC, -1))
        write_until(other, lambda: cluster.leader_now() in cluster.members[1:])
        other.put()
        assert "apus_disk_full 1" in full.member.metrics()
        assert HANDOVER in full.member.log_text() and "raising alarm" not in full.member.log_text()


def test_a_full_leader_hands_over_just_after_its_election():
    with FaultCluster(3, shimmed=True) as cluster, contextlib.ExitStack() as stack:
        other = Calls(cluster.leader(), stack)
        full, late = (Calls(member, stack) for member in cluster.followers())
        # It responds to the new leader only when it has stored the new term.
        late.member.disk(("sync", "/wal/", "delay", 400, 1))
        cluster.ctl("move-leader", f"{full.member.status(5).header.member_id:x}", check=True)
        full.member.disk(("write", ".wal", "errno", ENOSPC, -1))
        write_until(other, lambda: HANDOVER in full.member.log_text())
        assert "raising alarm" not in full.member.log_text()


def test_the_alarm_is_raised_if_all_disks_are_full():
    with led_by_first() as (cluster, leader, _, _):
        for member in cluster.members:
            member.disk(("write", "store.lmdb", "errno", ENOSPC, -1))
        cluster.ctl("put", "key", "value")
        until(lambda: "NOSPACE" in str(leader.member.status(5).errors), 30)
