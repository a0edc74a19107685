"""Reads the continuous backup of a test's cluster with `apusutl backup`."""

import json
import subprocess

from .paths import APUSCTL, APUSUTL
from .waiting import until


def backup(*arguments, environment=None, timeout=120):
    return subprocess.run([str(APUSUTL), "backup", *map(str, arguments)], capture_output=True, text=True,
                          env=environment, timeout=timeout, check=False)


def control(cluster, *arguments, code=0):
    """Runs `apusctl backup`, and returns its output."""
    done = subprocess.run([APUSCTL, "--endpoints", cluster.endpoints[0], "--command-timeout=60s", "backup", *arguments],
                          capture_output=True, text=True, env={}, timeout=120, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


class Mount:
    """A backup folder that can go away. `direct` reaches it even then."""

    def __init__(self, folder):
        self.folder, self.url, self.direct = folder, f"file://{folder}/mount/backup", f"file://{folder}/volume/backup"
        (folder / "volume").mkdir()
        self.set_away(False)

    def set_away(self, is_away):
        # Every path through a link to itself fails with ELOOP, even for root.
        (self.folder / "new").symlink_to("mount" if is_away else "volume")
        (self.folder / "new").rename(self.folder / "mount")


def backup_json(*arguments, **settings):
    """The objects that a successful command prints, one per line."""
    done = backup(*arguments, "-w", "json", **settings)
    assert done.returncode == 0, done.stdout + done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def wait_archived(member, url, *flags, timeout=60):
    """Waits until all that `member` has applied can be restored. Returns the newest point."""
    return wait_for_entry(member.status()["raftAppliedIndex"], url, *flags, timeout=timeout)


def wait_for_entry(index, url, *flags, timeout=60):
    def newest_point():
        histories = backup_json("list", url, "--history=newest", *flags)[0]["histories"]
        points = [each["last"] for history in histories for each in history["ranges"]]
        return next((point for point in points if point["raftIndex"] >= index), None)

    return until(newest_point, timeout, f"backup of entry {index}", despite=AssertionError)


def histories(url):
    return backup_json("list", url)[0]["histories"]


def revision_ranges(url):
    """The restorable revisions of each history."""
    return [[(each["first"]["revision"], each["last"]["revision"]) for each in history["ranges"]] for history in histories(url)]
